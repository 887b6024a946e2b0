// `user add|get|list|remove|grant|revoke|passwd`.

import { EtcdError } from "@kv/client";
import type { Client, Permissions } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import type { Session } from "../connection/session.ts";
import { shellWord } from "../io/shell-quote.ts";
import {
  addRole,
  authCommand,
  checkRemovable,
  noArguments,
  onlyArgument,
  promptNewPassword,
} from "./auth-command.ts";
import type { Call, CommandGroup } from "../cli/command.ts";
import { directoryPatterns } from "./role.ts";

const ROLES_FLAG: Flag = {
  name: "roles",
  kind: "texts",
  help: "comma-separated role names; may be repeated",
};

const add = authCommand({
  name: "add",
  usage: "NAME[:PASSWORD]",
  summary: "create a user; prompts for the password if it is omitted",
  example: "kvctl user add web --readwrite /web",
  flags: [
    { name: "readwrite", kind: "texts", help: "directory that the user may read and write; may be repeated" },
    { name: "read", kind: "texts", help: "directory that the user may read; may be repeated" },
    { name: "no-password", kind: "boolean", help: "set a random password, for a user with a certificate" },
  ],
  read: newUser,
  run: async ({ client, signal }, { name, password: given, permissions }, printer) => {
    // The same request would change the password of an existing user.
    if (await exists(client.auth.user(name, { signal }), name)) {
      throw new KvctlError("E_COMMAND", `User ${name} already exists`);
    }
    const password = given ?? (await promptNewPassword(printer));
    // No signal from here on: the prompt may outlast --total-timeout.
    if (permissions.read.length === 0) await client.auth.setPassword(name, password);
    else {
      // The user comes last, with its role in the same request, so that a failed command can be repeated.
      await ensureRole(client, name, permissions);
      await client.auth.createUser(name, { password, roles: [name] });
      // The role may have existed before.
      const others = (await client.auth.users()).filter((it) => it.name !== name && it.roles.includes(name));
      if (others.length > 0)
        printer.warn(`role ${name} is also granted to ${others.map((it) => it.name).join(", ")}`);
    }
    return [`User ${name} created`];
  },
});

const get = authCommand({
  name: "get",
  usage: "NAME",
  summary: "print the roles of a user",
  example: "kvctl user get web",
  hasJson: true,
  read: userName,
  run: async ({ client, signal }, name) => {
    const user = await client.auth.user(name, { signal });
    return { lines: [`User: ${user.name}`, `Roles: ${user.roles.join(" ")}`], json: user };
  },
});

const list = authCommand({
  name: "list",
  usage: "",
  summary: "list the users",
  example: "kvctl user list",
  hasJson: true,
  read: noArguments,
  run: async ({ client, signal }) => {
    const users = await client.auth.users({ signal });
    return { lines: users.map(({ name }) => name), json: { users } };
  },
});

const remove = authCommand({
  name: "remove",
  usage: "NAME",
  summary: "remove a user",
  example: "kvctl user remove web",
  read: userName,
  run: async ({ client, signal }, name) => {
    await checkRemovable(name, () => client.auth.users({ signal }));
    await client.auth.removeUser(name, { signal });
    return [`User ${name} removed`];
  },
});

const grant = authCommand({
  name: "grant",
  usage: "NAME",
  summary: "grant roles to a user",
  example: "kvctl user grant web --roles readers",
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
  example: "kvctl user revoke web --roles readers",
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
  example: "kvctl user passwd web",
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

/** Parses the arguments of `user add`. */
function newUser(call: Call): { name: string; password: string | undefined; permissions: Permissions } {
  const { flags } = call;
  const [name = "", password] = userName(call).split(/:(.*)/s);
  const write = [...new Set(flags.texts("readwrite").flatMap(directoryPatterns))];
  const read = [...new Set([...write, ...flags.texts("read").flatMap(directoryPatterns)])];
  if (/^\.{0,2}$|\//.test(name))
    throw new KvctlError("E_ARGUMENT", "a user name must not be empty or contain /, and must not be . or ..");
  // Reject what the server would reject only after the role was created.
  if (read.length > 0 && password === "") throw new KvctlError("E_ARGUMENT", "no password was given");
  // A role named guest would open the directory to unauthenticated clients.
  if (read.length > 0 && (name === "guest" || name === "root"))
    throw new KvctlError("E_ARGUMENT", `${name} is a built-in role; choose another user name`);
  if (flags.has("no-password") && password !== undefined)
    throw new KvctlError("E_ARGUMENT", "--no-password cannot be used with a password");
  return {
    name,
    password: flags.has("no-password") ? crypto.randomUUID() : password,
    permissions: { read, write },
  };
}

/** Creates a user's role. Accepts an existing role only if it has exactly these permissions, or is empty and unused. */
async function ensureRole(client: Client, name: string, wanted: Permissions): Promise<void> {
  const { auth } = client;
  await addRole(client, name);
  const { permissions, ranges } = await auth.role(name);
  if (ranges === undefined && comparable(permissions) === comparable(wanted)) return;
  const isEmpty = ranges === undefined && permissions.read.length + permissions.write.length === 0;
  if (isEmpty && !(await auth.users()).some(({ roles }) => roles.includes(name))) {
    await auth.grantPermissions(name, wanted);
    return;
  }
  const hint = `Choose another name, or run kvctl role remove ${shellWord(name)}`;
  throw new KvctlError("E_COMMAND", `Role ${name} already exists with other permissions. ${hint}`);
}

function comparable({ read, write }: Permissions): string {
  return JSON.stringify([read.toSorted(), write.toSorted()]);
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
