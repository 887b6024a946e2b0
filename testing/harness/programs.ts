// Runs external programs. If one is missing, its tests are skipped with a notice. With KV_REQUIRE_PEERS=1
// they fail instead, so that CI cannot skip them silently.

import { execFile, spawnSync } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";

const run = promisify(execFile);

/** Runs a program and returns its stdout. Rejects if the exit status is not 0. */
export async function outputOf(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  const { stdout } = await run(program, args, { env: { ...process.env, ...env } });
  return stdout;
}

/**
 * Whether a program runs successfully with the given harmless arguments.
 *
 * @throws {Error} if it does not and KV_REQUIRE_PEERS is 1.
 */
export function isInstalled(program: string, args: readonly string[]): boolean {
  const { status } = spawnSync(program, args, { stdio: "ignore" });
  if (status === 0) return true;
  const problem = `${[program, ...args].join(" ")} does not run on this machine`;
  if (process.env["KV_REQUIRE_PEERS"] === "1") throw new Error(problem);
  process.stderr.write(`SKIPPED: ${problem}\n`);
  return false;
}
