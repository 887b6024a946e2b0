// Passwords that flags name by their file, so that no list of processes shows them.

import { readFile } from "node:fs/promises";
import { KvdError } from "./errors.ts";
import type { FlagName } from "./flags.ts";
import { isSystemError } from "./system-error.ts";

/**
 * The password in the file of a flag, as kvctl reads the same file: without line ends and empty lines behind it, and without
 * a byte-order mark. null without a file.
 *
 * @throws {KvdError} `E_PASSWORD_FILE`
 */
export async function readPassword(path: string, flag: FlagName): Promise<string | null> {
  if (path === "") return null;
  const bytes = await readFile(path).catch((error: unknown) => {
    if (!isSystemError(error)) throw error;
    throw new KvdError("E_PASSWORD_FILE", `cannot read --${flag}`, { cause: error });
  });
  const password = new TextDecoder(encodingOf(bytes)).decode(bytes).replace(/[\r\n]\s*$/, "");
  if (password === "") throw new KvdError("E_PASSWORD_FILE", `the file of --${flag} is empty: ${path}`);
  return password;
}

/** Editors and PowerShell begin a file in UTF-16 with a mark that says so. */
function encodingOf([first, second]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : "utf-8";
}
