// Recognizes operating system errors. A full disk or a permission error must not be reported as WAL
// corruption.

/** An error from a system call, as Node.js reports it. */
export interface SystemError extends Error {
  /** The errno name, such as `ENOSPC`. */
  readonly code: string;
}

/** Returns the first system error in a `cause` chain, or null. */
export function systemErrorIn(error: unknown): SystemError | null {
  for (let cause = error; isError(cause); cause = cause.cause) {
    if (isSystemError(cause)) return cause;
  }
  return null;
}

/** Reports whether `error` has the given code. */
export function hasCode(error: unknown, code: string): boolean {
  return isError(error) && "code" in error && error.code === code;
}

/** Reports whether `error` is ENOENT. */
export function isMissing(error: unknown): boolean {
  return hasCode(error, "ENOENT");
}

/**
 * Also recognizes errors from another realm. Under Jest, errors from Node's built-in modules fail
 * `instanceof Error`.
 */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

/** System codes look like `ENOSPC`. This project's codes differ by an underscore, as in `E_IO`. */
function isSystemError(error: Error): error is SystemError {
  return "code" in error && typeof error.code === "string" && /^E[A-Z0-9]+$/.test(error.code);
}
