// Resolves the user name and password from flags, the environment, a file or a prompt.

import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import type { GlobalOptions } from "../flags/global-flags.ts";
import type { Printer } from "../io/print.ts";
import { PASSWORD_PROMPT, readPassword } from "../io/stdin.ts";
import { isTerminal } from "../io/terminal.ts";
import { decodeText, isRereadable, readUserFile } from "../io/text-file.ts";

const STDIN = 0;

export interface Credentials {
  readonly username: string;
  readonly password: string;
  /** Returns the credentials with the password file's current content, if the password is from a file. */
  readonly reread?: () => Credentials;
}

/**
 * Returns the configured credentials, or undefined if no user is set.
 *
 * @throws {KvctlError} if the password cannot be read
 */
export async function credentialsOf(
  globals: GlobalOptions,
  printer: Printer,
): Promise<Credentials | undefined> {
  const { username, password, passwordFile } = globals;
  if (username === null) {
    if (password !== null || passwordFile !== null) {
      printer.warn("the password is ignored because no user is set; use --username or ETCDCTL_USERNAME");
    }
    return undefined;
  }
  const colon = username.indexOf(":");
  if (colon >= 0) return { username: username.slice(0, colon), password: username.slice(colon + 1) };
  if (passwordFile !== null) return fromFile(username, passwordFile);
  if (password !== null) return { username, password };
  if (!globals.mayPipePassword && !isTerminal(STDIN))
    throw argumentError("ETCDCTL_USER has no password; set ETCDCTL_PASSWORD");
  return { username, password: await readPassword(PASSWORD_PROMPT, printer) };
}

function fromFile(username: string, path: string): Credentials {
  let password = readPasswordFile(path);
  const reread = (): Credentials => {
    try {
      if (isRereadable(path)) password = readPasswordFile(path);
    } catch {
      // The file is being replaced, or is gone. The command reports the server's rejection of the last password.
    }
    return { username, password };
  };
  return { username, password, reread };
}

/**
 * Reads a password file. Strips the final newline and any blank lines, but keeps trailing spaces in the
 * password.
 */
function readPasswordFile(path: string): string {
  const password = decodeText(readUserFile(path), path).replace(/[\r\n]\s*$/, "");
  if (password === "") throw new KvctlError("E_FILE", `Error:  password file ${path} is empty`);
  return password;
}
