// `user add|get|list|remove|grant|revoke|passwd`.

import { EtcdError } from "@kv/client";
import { KvctlError } from "../errors.ts";
import type { Flag } from "../cli/flags.ts";
import type { Printer } from "../io/print.ts";
import type { Session } from "../connection/session.ts";
import { readPassword } from "../io/stdin.ts";
import { authCommand, noArguments, onlyArgument } from "./auth-command.ts";
import type { Call, CommandGroup } from "./command.ts";

const ROLES_FLAG: Flag = {
  name: "roles",
  kind: "texts",
  help: "comma-separated role names; may be repeated",
};

const add = authCommand({
  name: "add",
  usage: "NAME[:PASSWORD]",
  summary: "create a user; prompts for the password if it is omitted",
  read: userName,
  run: async ({ client, signal }, word, printer) => {
    const colon = word.indexOf(":");
    const name = colon < 0 ? word : word.slice(0, colon);
    // The same request would change the password of an existing user.
    if (await exists(client.auth.user(name, { signal }), name)) {
      throw new KvctlError("E_COMMAND", `User ${name} already exists`);
    }
    const password = colon < 0 ? await promptNewPassword(printer) : word.slice(colon + 1);
    await client.auth.setPassword(name, password); // no signal: the prompt may outlast --total-timeout
    return [`User ${name} created`];
  },
});

const get = authCommand({
  name: "get",
  usage: "NAME",
  summary: "print the roles of a user",
  read: userName,
  run: async ({ client, signal }, name) => {
    const user = await client.auth.user(name, { signal });
    return [`User: ${user.name}`, `Roles: ${user.roles.join(" ")}`];
  },
});

const list = authCommand({
  name: "list",
  usage: "",
  summary: "list the users",
  read: noArguments,
  run: async ({ client, signal }) => (await client.auth.users({ signal })).map(({ name }) => name),
});

const remove = authCommand({
  name: "remove",
  usage: "NAME",
  summary: "remove a user",
  read: userName,
  run: async ({ client, signal }, name) => {
    await client.auth.removeUser(name, { signal });
    return [`User ${name} removed`];
  },
});

const grant = authCommand({
  name: "grant",
  usage: "NAME",
  summary: "grant roles to a user",
  flags: [ROLES_FLAG],
  read: rolesOfUser,
  run: async (session, { name, roles }) => {
    const { client, signal } = session;
    await checkRolesExist(session, roles);
    await client.auth.grantRoles(name, roles, { signal });
    return [`User ${name} updated`];
  },
});

const revoke = authCommand({
  name: "revoke",
  usage: "NAME",
  summary: "revoke roles from a user",
  flags: [ROLES_FLAG],
  read: rolesOfUser,
  run: async ({ client, signal }, { name, roles }) => {
    await client.auth.revokeRoles(name, roles, { signal });
    return [`User ${name} updated`];
  },
});

const passwd = authCommand({
  name: "passwd",
  usage: "NAME",
  summary: "change the password of a user",
  read: userName,
  run: async ({ client, signal }, name, printer) => {
    // If the user does not exist, the request would create it.
    if (!(await exists(client.auth.user(name, { signal }), name))) {
      throw new KvctlError("E_COMMAND", `auth: User ${name} does not exist.`);
    }
    const password = await promptNewPassword(printer);
    await client.auth.setPassword(name, password); // no signal: the prompt may outlast --total-timeout
    return ["Password updated"];
  },
});

export const user: CommandGroup = {
  name: "user",
  summary: "manage users",
  commands: [add, get, list, remove, grant, revoke, passwd],
};

function userName(call: Call): string {
  return onlyArgument(call, "Please provide a username");
}

function rolesOfUser(call: Call): { readonly name: string; readonly roles: readonly string[] } {
  const roles = call.flags.texts("roles").join(",");
  if (/^,*$/.test(roles)) throw new KvctlError("E_ARGUMENT", "No roles specified; please use `-roles`");
  return { name: userName(call), roles: [...new Set(roles.split(/\s*,\s*/))].filter((role) => role !== "") };
}

/**
 * Checks that the roles exist. The server would accept any name, and then fail every request to read that
 * user.
 */
async function checkRolesExist({ client, signal }: Session, names: readonly string[]): Promise<void> {
  const roles = new Set((await client.auth.roles({ signal })).map(({ name }) => name));
  const missing = names.find((name) => !roles.has(name));
  if (missing !== undefined) throw new KvctlError("E_COMMAND", `auth: Role ${missing} does not exist.`);
}

/**
 * Reports whether the user exists. The server also returns 404 for an existing user with a nonexistent role.
 */
async function exists(lookup: Promise<unknown>, name: string): Promise<boolean> {
  try {
    await lookup;
    return true;
  } catch (error) {
    if (error instanceof EtcdError && error.message === `auth: User ${name} does not exist.`) return false;
    if (error instanceof EtcdError && error.status === 404) return true;
    throw error;
  }
}

/** Prompts for a password. Rejects an empty one, which the server would silently treat as no change. */
async function promptNewPassword(printer: Printer): Promise<string> {
  const password = await readPassword("New password: ", printer);
  if (password === "") throw new KvctlError("E_ARGUMENT", "no password was given");
  return password;
}
