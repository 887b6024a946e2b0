// Runs the built kvctl against test members, for tests that check its exit code.

import { execFile } from "node:child_process";
import process from "node:process";
import type { Member } from "./member.ts";
import { KVCTL_MAIN } from "./built-programs.ts";

/** kvctl's timeouts in every test that is not about them. A later flag overrides them. */
export const TIMEOUT_FLAGS: readonly string[] = ["--timeout", "1m", "--total-timeout", "0"];

/** The exit code of a run, and its stdout followed by its stderr. */
export interface Run {
  readonly code: number | string;
  readonly output: string;
}

/** Runs kvctl with the members as its endpoints. */
export function runKvctl(
  via: readonly Pick<Member, "clientUrl">[],
  ...args: readonly string[]
): Promise<Run> {
  const endpoints = via.length === 0 ? [] : ["--endpoints", via.map(({ clientUrl }) => clientUrl).join(",")];
  return new Promise((resolve) => {
    const argv = [KVCTL_MAIN, ...TIMEOUT_FLAGS, ...endpoints, ...args];
    execFile(process.execPath, argv, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code ?? "killed"), output: stdout + stderr }),
    );
  });
}

/** Like `runKvctl`, but returns the output, and throws unless kvctl succeeds. */
export async function kvctl(
  via: readonly Pick<Member, "clientUrl">[],
  ...args: readonly string[]
): Promise<string> {
  const { code, output } = await runKvctl(via, ...args);
  if (code !== 0) throw new Error(`kvctl ${args.join(" ")} exited with ${code}:\n${output}`);
  return output;
}

/** Converts the settings that `member add` prints to environment variables. */
export function settingsIn(output: string): Record<string, string> {
  return Object.fromEntries(
    [...output.matchAll(/^(ETCD_INITIAL\w+)="(.*)"$/gm)].map(([, name, value]) => [name, value]),
  );
}
