// Runs etcd 3.5.16's end-to-end tests against `kvd --replace-etcd3`, and compares the results with expectations.ts.
//
//   pnpm --filter kv-testing run test:etcd [--jobs N] [--etcd BINARY] [TEST...]
//
// --jobs is the number of tests that run concurrently. --etcd runs the tests against etcd instead, to check the list.
// Each test's output goes to test-results/etcd-e2e/. Exits with status 1 if any result is unexpected.

import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { reportCoverage } from "../support/time-budget.mjs";
import { maybeBuild } from "./build.ts";
import { expectedFailureOf, TEST_COUNT } from "./expectations.ts";
import { V3_VERSION } from "../../packages/server/src/config/config.ts";
import { listTests, runTest, type Folders } from "./go-test.ts";
import { checkNamespace } from "./namespace.ts";
import { installPrograms } from "./programs.ts";
import type { TestResult } from "./test-result.ts";
import { surpriseOnEtcd, surpriseOnKvd, totalsOf } from "./verdict.ts";

/** A test that waits for a line of output has no timeout of its own. */
const TIMEOUT_SECONDS = 180;
/** The timeout of a test that is known to hang on kvd. It leaves time to reach the line at which the test waits. */
const HANG_TIMEOUT_SECONDS = 60;

const print = (line: string): void => void process.stdout.write(`${line}\n`);

const { values, positionals } = parseArgs({
  options: { etcd: { type: "string" }, jobs: { type: "string", default: "3" } },
  allowPositionals: true,
});
const jobCount = Number(values.jobs);
if (!Number.isInteger(jobCount) || jobCount < 1) throw new Error("--jobs must be a positive integer");
const etcd = values.etcd === undefined ? null : resolve(values.etcd);
const surpriseOf = etcd === null ? surpriseOnKvd : surpriseOnEtcd;
const logs = join(import.meta.dirname, "../../test-results/etcd-e2e", etcd === null ? "kvd" : "etcd");

checkNamespace();
maybeBuild();
report(await runTests(selectTests(positionals)));

function selectTests(names: readonly string[]): readonly string[] {
  const all = listTests();
  if (all.length !== TEST_COUNT)
    throw new Error(`the suite has ${all.length} tests instead of ${TEST_COUNT}`);
  const unknown = names.find((name) => !all.includes(name));
  if (unknown !== undefined) throw new Error(`the suite has no test ${unknown}`);
  return names.length > 0 ? names : all;
}

async function runTests(names: readonly string[]): Promise<TestResult[]> {
  const scratch = mkdtempSync(join(tmpdir(), "kv-e2e-"));
  const folders = {
    scratch,
    logs,
    programs: join(scratch, "bin"),
    serverVersion: etcd === null ? V3_VERSION : "",
  };
  mkdirSync(logs, { recursive: true });
  installPrograms(folders.programs, etcd);

  const results: TestResult[] = [];
  const queue = names.values();
  const work = async (): Promise<void> => {
    for (const name of queue) results.push(await runAndPrint(name, folders));
  };
  await Promise.all(Array.from({ length: jobCount }, work));
  rmSync(scratch, { recursive: true });
  return results;
}

async function runAndPrint(name: string, folders: Folders): Promise<TestResult> {
  const hangs = etcd === null && expectedFailureOf(name)?.hangs === true;
  const startMs = Date.now();
  const result = await runTest(name, folders, hangs ? HANG_TIMEOUT_SECONDS : TIMEOUT_SECONDS);
  const seconds = ((Date.now() - startMs) / 1000).toFixed(1);
  print(`${surpriseOf(result) === null ? "ok  " : "FAIL"} ${name}: ${result.outcome} in ${seconds} s`);
  return result;
}

function report(results: readonly TestResult[]): void {
  const surprises = results.filter((result) => surpriseOf(result) !== null);
  for (const result of surprises)
    print(`FAIL ${result.name}: ${surpriseOf(result)}; see ${join(logs, result.name)}.log`);

  const count = (outcome: TestResult["outcome"]): number =>
    results.filter((result) => result.outcome === outcome).length;
  reportCoverage(count("passed") + count("failed"), "tests of etcd", TEST_COUNT);
  print(`${surprises.length} of ${results.length} results were unexpected`);
  if (etcd === null) print(totalsOf(results));
  else
    print(`etcd passed ${count("passed")} tests, failed ${count("failed")} and skipped ${count("skipped")}`);
  process.exitCode = surprises.length === 0 ? 0 : 1;
}
