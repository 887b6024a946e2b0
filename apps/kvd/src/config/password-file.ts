// Reads passwords from files, which keeps them out of the process list.

import { isUtf8 } from "node:buffer";
import { readFile } from "node:fs/promises";
import { KvdError } from "../errors.ts";
import type { FlagName } from "./flags.ts";
import { isSystemError } from "../log/system-error.ts";

/**
 * Reads a password file as kvctl does, stripping a byte-order mark, trailing newlines and trailing blank
 * lines. Returns null if `path` is empty.
 *
 * @throws {KvdError} `E_PASSWORD_FILE`
 */
export async function readPassword(path: string, flag: FlagName): Promise<string | null> {
  if (path === "") return null;
  const bytes = await readFile(path).catch((error: unknown) => {
    if (!isSystemError(error)) throw error;
    throw new KvdError("E_PASSWORD_FILE", "cannot read password file", {
      fields: { code: "password-file-unreadable", flag: `--${flag}`, path },
      cause: error,
    });
  });
  if (!isUtf8(bytes)) {
    throw new KvdError("E_PASSWORD_FILE", "password file is not UTF-8", {
      fields: { code: "password-file-unreadable", flag: `--${flag}`, path },
    });
  }
  const password = new TextDecoder().decode(bytes).replace(/[\r\n]\s*$/, "");
  if (password === "") {
    throw new KvdError("E_PASSWORD_FILE", "password file is empty", {
      fields: { code: "password-file-empty", flag: `--${flag}`, path },
    });
  }
  return password;
}
