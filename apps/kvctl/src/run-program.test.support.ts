// Runs kvctl in the test's process and captures its output.

import { Printer } from "./io/print.ts";
import { runProgram } from "./program.ts";

/** Runs a command line, with timeouts that suffice on a loaded machine. */
export async function kvctl(
  argv: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): Promise<{ exitCode: number; stdout: string; stderr: string }> {
  const output = { stdout: "", stderr: "" };
  const printer = new Printer({
    stdout: { write: (text) => void (output.stdout += text) },
    stderr: { write: (text) => void (output.stderr += text) },
  });
  const words = ["--timeout=1m", "--total-timeout=0", ...argv];
  const exitCode = await runProgram(words, { printer, confirm: () => null, environment });
  return { exitCode, ...output };
}
