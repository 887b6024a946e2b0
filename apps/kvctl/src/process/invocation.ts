// Parses the command after `--`.

import type { Call } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Printer } from "../io/print.ts";
import { isTerminal } from "../io/terminal.ts";
import { inheritance } from "./inheritance.ts";
import type { Argv } from "./trampoline.ts";

const STDIN = 0;

/**
 * Splits the arguments at `--`. Call it before opening any file or connection, because it records kvctl's
 * {@link inheritance} if a command follows.
 *
 * @throws {KvctlError} E_ARGUMENT
 */
export function splitInvocation({ words, globals }: Call): {
  readonly words: readonly string[];
  readonly command: Argv | null;
} {
  const end = words.indexOf("--");
  if (end < 0) return { words, command: null };
  const [program = "", ...programArguments] = words.slice(end + 1);
  const argv = [program, ...programArguments] as const;
  if (program === "") throw argumentError("command required after --");
  if (process.platform === "win32") throw argumentError("running a command needs POSIX process groups");
  // Node.js would replace the invalid bytes, and so pass another file name.
  if (!argv.every((word) => word.isWellFormed())) throw argumentError("the command must be valid UTF-8");
  // Reading the password from a pipe would also consume the start of the command's input.
  const { username, password, passwordFile } = globals;
  if (username?.includes(":") === false && (password ?? passwordFile) === null && !isTerminal(STDIN))
    throw argumentError("standard input belongs to the command; use --password-file or ETCDCTL_PASSWORD");
  inheritance();
  return { words: words.slice(0, end), command: argv };
}

/** Warns if orphaned processes become kvctl's children, because Node.js cannot reap them. */
export function warnIfInit(printer: Printer): void {
  if (process.pid === 1)
    printer.warn("kvctl is PID 1 and cannot reap orphaned processes; use an init, such as docker run --init");
}
