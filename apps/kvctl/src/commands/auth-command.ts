// Common structure of the user, role and auth commands: validate the arguments, call the server, print the
// result.

import { EtcdError, type Client, type RequestOptions } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import type { Printer } from "../io/print.ts";
import { readPassword } from "../io/stdin.ts";
import type { Session } from "../connection/session.ts";
import type { Call, Command } from "../cli/command.ts";

export interface AuthCommand<T> extends Pick<
  Command,
  "name" | "usage" | "summary" | "details" | "example" | "hasJson"
> {
  readonly flags?: readonly Flag[];
  /** Parses the arguments. It runs before connecting, and throws if they are invalid. */
  readonly read: (call: Call) => T;
  /** Executes the command and returns the lines to print, or a report if it has JSON output. */
  readonly run: (session: Session, input: T, printer: Printer) => Promise<readonly string[] | Report>;
}

/** The same data in both output formats. */
interface Report {
  readonly lines: readonly string[];
  readonly json: object;
}

export function authCommand<T>({ read, run, flags = [], ...about }: AuthCommand<T>): Command {
  return {
    ...about,
    flags,
    style: "members",
    run: async (call) => {
      const input = read(call);
      await using session = await call.connect({ writes: true });
      const output = await run(session, input, call.printer);
      if ("json" in output && call.globals.output === "json") return call.printer.json(output.json);
      for (const line of "json" in output ? output.lines : output) call.printer.line(line);
    },
  };
}

/** Throws E_ARGUMENT if the call has any arguments. */
export function noArguments({ words }: Call): void {
  if (words.length > 0) throw new KvctlError("E_ARGUMENT", "No arguments accepted");
}

/** Returns the only argument. Throws E_ARGUMENT with `message` unless there is exactly one. */
export function onlyArgument({ words }: Call, message: string): string {
  const [word] = words;
  if (word === undefined || words.length > 1) throw new KvctlError("E_ARGUMENT", message);
  return word;
}

/** Awaits the creation of a role, and returns false if the role already exists. */
export async function isCreated(creation: Promise<unknown>): Promise<boolean> {
  try {
    await creation;
    return true;
  } catch (error) {
    if (error instanceof EtcdError && error.status === 409) return false;
    throw error;
  }
}

/**
 * Creates an empty role, and returns false if it already exists. etcd 2 and kvd 1.5 leave the name of a removed role with
 * its users, so it revokes the new role from them before that has any permission.
 */
export async function addRole(
  { auth }: Client,
  name: string,
  options: RequestOptions = {},
): Promise<boolean> {
  if (!(await isCreated(auth.createRole(name, { read: [], write: [] }, options)))) return false;
  for (const user of await auth.users(options))
    if (user.roles.includes(name)) await auth.revokeRoles(user.name, [name], options);
  return true;
}

/** Rejects an existing name with a slash, which the v3 API can create. In a URL, `web/` would stand for `web`. */
export async function checkRemovable(
  name: string,
  list: () => Promise<readonly { name: string }[]>,
): Promise<void> {
  if (name.includes("/") && (await list()).some((other) => other.name === name))
    throw new KvctlError("E_COMMAND", "a name with a slash can be removed only with etcdctl 3");
}

/** Prompts for a password. Rejects an empty one, which the server would silently treat as no change. */
export async function promptNewPassword(printer: Printer): Promise<string> {
  const password = await readPassword("New password: ", printer);
  if (password === "") throw new KvctlError("E_ARGUMENT", "no password was given");
  return password;
}
