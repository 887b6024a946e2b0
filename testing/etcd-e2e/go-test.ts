// Lists and runs the tests in etcd's test binary. Each test gets its own process, so that a test that hangs or
// panics affects no other.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { FIXTURES, TEST_BINARY } from "./build.ts";
import { inNamespace } from "./namespace.ts";
import { parseResult, type TestResult } from "./test-result.ts";

/** The folders that all tests of a run share. */
export interface Folders {
  /** Contains `etcd`, `etcdctl` and `etcdutl`. */
  readonly programs: string;
  /** Receives the data directories and Node's compile cache. */
  readonly scratch: string;
  /** Receives each test's output. */
  readonly logs: string;
  /** The version that the `etcd` in `programs` reports, or "" if it is that of the tests. */
  readonly serverVersion: string;
}

/** Returns the names of all top-level tests. */
export function listTests(): string[] {
  const [program, ...args] = inNamespace([TEST_BINARY, "-test.list=^Test"]);
  return execFileSync(program, args, { encoding: "utf8" }).trim().split("\n");
}

/** Runs one test with its subtests. */
export async function runTest(name: string, folders: Folders, timeoutSeconds: number): Promise<TestResult> {
  // The tests look for their certificates in ../fixtures, and some write to the working directory.
  const home = mkdtempSync(join(folders.scratch, "test-"));
  const cwd = join(home, "e2e");
  mkdirSync(cwd);
  symlinkSync(FIXTURES, join(home, "fixtures"));

  const logFile = join(folders.logs, `${name}.log`);
  const log = openSync(logFile, "w");
  const [program, ...args] = inNamespace([
    TEST_BINARY,
    "-test.v",
    `-test.run=^${name}$`,
    `-test.timeout=${timeoutSeconds}s`,
    `-bin-dir=${folders.programs}`,
  ]);
  // The caller's proxy settings and ETCD_ variables must not reach the servers.
  const env = {
    PATH: process.env["PATH"],
    TMPDIR: home,
    SERVER_VERSION: folders.serverVersion,
    EXPECT_DEBUG: "1", // adds the output of the servers and of etcdctl
    NODE_COMPILE_CACHE: join(folders.scratch, "compile-cache"),
  };
  const child = spawn(program, args, { cwd, env, stdio: ["ignore", log, log] });
  closeSync(log);
  await once(child, "exit");

  rmSync(home, { recursive: true });
  return parseResult(name, child.exitCode, readFileSync(logFile, "utf8"));
}
