// Who the user is, and the password from wherever it is given, or asked for.

import { KvctlError } from "./errors.ts";
import type { GlobalOptions } from "./globals.ts";
import type { Printer } from "./print.ts";
import { PASSWORD_PROMPT, readPassword } from "./standard-input.ts";
import { decodeText, readOwnFile } from "./text-file.ts";

/** What requests are sent with. */
export interface Credentials {
  readonly username: string;
  readonly password: string;
}

/**
 * The user that the command line or the environment names; undefined without one.
 *
 * @throws {KvctlError} if there is no password to be had
 */
export async function credentialsOf(
  globals: GlobalOptions,
  printer: Printer,
): Promise<Credentials | undefined> {
  const { username, password, passwordFile } = globals;
  if (username === null) {
    if (password !== null || passwordFile !== null) {
      printer.error("Warning:  there is a password but no user: name one with -u or ETCDCTL_USERNAME");
    }
    return undefined;
  }
  const colon = username.indexOf(":");
  if (colon >= 0) return { username: username.slice(0, colon), password: username.slice(colon + 1) };
  if (passwordFile !== null) return { username, password: readPasswordFile(passwordFile) };
  if (password !== null) return { username, password };
  return { username, password: await readPassword(PASSWORD_PROMPT, printer) };
}

/** Line ends and empty lines behind the password are none of it; blanks right behind it may be. */
function readPasswordFile(path: string): string {
  const password = decodeText(readOwnFile(path), path).replace(/[\r\n]\s*$/, "");
  if (password === "") throw new KvctlError("E_FILE", `Error:  ${path} is empty: there is no password in it`);
  return password;
}
