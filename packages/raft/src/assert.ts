// Assertions stay enabled in production, because an integer comparison is cheap compared with a wrong commit.
// A failed assertion means that this node's state is corrupt, so the error is fatal.

import { RaftError } from "./errors.ts";

/**
 * Asserts an internal invariant of this package.
 *
 * @throws {RaftError} E_FATAL with `message` if `condition` is false.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw fatal(message);
}

/** Creates an E_FATAL error. A node that has thrown one must not vote or respond again. */
export function fatal(
  message: string,
  options: { details?: Readonly<Record<string, unknown>>; cause?: unknown } = {},
): RaftError {
  return new RaftError("E_FATAL", message, options);
}
