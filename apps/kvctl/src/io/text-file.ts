// Reads user-supplied files and decodes them as UTF-8.

import { readFileSync, statSync } from "node:fs";
import { KvctlError } from "../errors/kvctl-error.ts";

/**
 * Reads a whole file.
 *
 * @throws {KvctlError} E_FILE with the path and the reason
 */
export function readUserFile(path: string): Buffer {
  try {
    // Avoid node:fs/promises, which takes 6 to 12 ms to load.
    return readFileSync(path);
  } catch (cause) {
    throw new KvctlError("E_FILE", `open ${path}: ${systemReason(cause)}`, { cause });
  }
}

/** Reports whether a file can be read again. A pipe would be empty, or would block. */
export function isRereadable(path: string): boolean {
  return statSync(path).isFile();
}

/** Returns the description in a system error, such as `permission denied`, without the code and syscall. */
export function systemReason(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  if ("code" in cause && cause.code === "EISDIR") return "is a directory";
  return /^E[A-Z0-9]+: ([^,]+)/.exec(cause.message)?.[1] ?? cause.message;
}

/**
 * Decodes UTF-8, and strips a byte-order mark. `name` identifies the input in errors.
 *
 * @throws {KvctlError} E_FILE
 */
export function decodeText(bytes: Uint8Array, name: string): string {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch (cause) {
    const message = `Error:  ${name} is not UTF-8 text; decompress it, or save it as UTF-8`;
    throw cause instanceof TypeError ? new KvctlError("E_FILE", message, { cause }) : cause;
  }
}
