// kvctl's own errors, which carry their complete message. format-error.ts formats client errors.

import { ExitCode } from "./exit-codes.ts";

/** `E_AWAY` means that the cluster is unavailable for now, so a retry may succeed. */
export type KvctlErrorCode = "E_USAGE" | "E_ARGUMENT" | "E_FILE" | "E_COMMAND" | "E_AWAY";

/** An error whose message is the complete text for stderr, without the final newline. */
export class KvctlError extends Error {
  override readonly name = "KvctlError";
  readonly code: KvctlErrorCode;
  readonly exitCode: ExitCode;

  constructor(
    code: KvctlErrorCode,
    message: string,
    options: { readonly exitCode?: ExitCode; readonly cause?: unknown } = {},
  ) {
    super(message, { cause: options.cause });
    this.code = code;
    this.exitCode = options.exitCode ?? ExitCode.Failed;
  }
}

/** Creates the error for a missing or invalid argument of a key command. */
export function argumentError(message: string): KvctlError {
  return new KvctlError("E_ARGUMENT", `Error:  ${message}`);
}

/** Creates an error with the exit code for a server error. */
export function failure(message: string, cause?: unknown): KvctlError {
  return new KvctlError("E_COMMAND", `Error:  ${message}`, { exitCode: ExitCode.ServerError, cause });
}

/** Returns the code of a system error, such as `ENOENT`, or null. */
export function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : null;
}
