// Runs external programs.

import { execFile } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";

export { isInstalled } from "../support/prerequisites.mjs";

const run = promisify(execFile);

/** Runs a program and returns its stdout. Rejects if the exit status is not 0. */
export async function outputOf(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const { stdout } = await run(program, args, { env: { ...process.env, ...env }, maxBuffer: 2 ** 26 });
  return stdout;
}
