// `role add|get|list|remove|grant|revoke`.

import { posix } from "node:path";
import type { Permissions } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import { shellWord } from "../io/shell-quote.ts";
import { addRole, authCommand, checkRemovable, noArguments, onlyArgument } from "./auth-command.ts";
import type { Call, CommandGroup } from "../cli/command.ts";
import { trimSlashes } from "../tree/key-path.ts";

const PERMISSION_FLAGS: readonly Flag[] = [
  { name: "path", kind: "texts", help: "key, or key prefix followed by *; may be repeated" },
  { name: "read", kind: "boolean", help: "read permission" },
  { name: "write", kind: "boolean", help: "write permission" },
  { name: "readwrite", kind: "boolean", help: "read and write permission" },
  { name: "rw", kind: "boolean", help: "alias for --readwrite" },
];

const add = authCommand({
  name: "add",
  usage: "NAME",
  summary: "create a role with no permissions",
  example: "kvctl role add readers",
  read: roleName,
  run: async ({ client, signal }, name) => {
    if (!(await addRole(client, name, { signal })))
      throw new KvctlError("E_COMMAND", `Role ${name} already exists`);
    return [`Role ${name} created`];
  },
});

const get = authCommand({
  name: "get",
  usage: "NAME",
  summary: "print the permissions of a role",
  example: "kvctl role get readers",
  hasJson: true,
  read: roleName,
  run: async ({ client, signal }, name) => {
    const { permissions, ranges } = await client.auth.role(name, { signal });
    const { read, write } = permissions;
    const lines = [`Role: ${name}`, "KV Read:", ...indented(read), "KV Write:", ...indented(write)];
    const ranged = ranges?.map((range) => `${range.type} ${rangeText(range)}`);
    return {
      lines: ranged ? [...lines, "v3 Ranges:", ...indented(ranged)] : lines,
      json: { name, permissions: { read, write }, ...(ranges && { ranges }) },
    };
  },
});

const list = authCommand({
  name: "list",
  usage: "",
  summary: "list the roles",
  example: "kvctl role list",
  hasJson: true,
  read: noArguments,
  run: async ({ client, signal }) => {
    const roles = await client.auth.roles({ signal });
    return { lines: roles.map(({ name }) => name), json: { roles } };
  },
});

const remove = authCommand({
  name: "remove",
  usage: "NAME",
  summary: "remove a role, and revoke it from its users",
  example: "kvctl role remove readers",
  read: roleName,
  run: async ({ client, signal }, name) => {
    await checkRemovable(name, () => client.auth.roles({ signal }));
    await client.auth.removeRole(name, { signal });
    return [`Role ${name} removed`];
  },
});

const grant = authCommand({
  name: "grant",
  usage: "NAME",
  summary: "grant permissions to a role",
  example: "kvctl role grant readers --path /config --path '/config/*' --read",
  details: "To list a directory and read the keys under it, a role needs both DIR and DIR/*.",
  flags: PERMISSION_FLAGS,
  read: (call) => permissionsOfRole(call, { isNew: true }),
  run: async ({ client, signal }, { name, permissions }, printer) => {
    await client.auth.grantPermissions(name, permissions, { signal });
    for (const pattern of pathsIn(permissions)) {
      const hint = missingHalfOf(pattern, permissions);
      if (hint !== null) printer.hint(hint);
    }
    return [`Role ${name} updated`];
  },
});

const revoke = authCommand({
  name: "revoke",
  usage: "NAME",
  summary: "revoke permissions from a role",
  example: "kvctl role revoke readers --path /config --path '/config/*' --read",
  flags: PERMISSION_FLAGS,
  read: (call) => permissionsOfRole(call, { isNew: false }),
  run: async ({ client, signal }, { name, permissions }) => {
    // A role can hold a non-canonical path, because etcd 2.1 accepts any path and grants `*` to guests. Allow
    // revoking such a path if the role has it.
    for (const path of pathsIn(permissions)) {
      if (path === canonical(path)) continue;
      const { read, write } = (await client.auth.role(name, { signal })).permissions;
      if (!read.includes(path) && !write.includes(path)) throw notCanonical(path);
    }
    await client.auth.revokePermissions(name, permissions, { signal });
    return [`Role ${name} updated`];
  },
});

export const role: CommandGroup = {
  name: "role",
  summary: "manage roles",
  commands: [add, get, list, remove, grant, revoke],
};

/**
 * Returns the patterns that cover a directory and its subtree, but no sibling whose name starts the same.
 *
 * @throws {KvctlError} E_ARGUMENT if the path is empty, is not canonical or contains a wildcard
 */
export function directoryPatterns(path: string): readonly string[] {
  const directory = path.replace(/\/\*?$/, "").replace(/^(?=[^/])/, "/");
  if (path === "" || directory.includes("*") || canonical(`${directory}/`) !== `${directory}/`)
    throw new KvctlError("E_ARGUMENT", `Invalid directory "${path}"; expected a path such as /web`);
  return directory === "" ? ["/*"] : [directory, `${directory}/*`];
}

/** Returns a hint if a grant has only one of a directory's two patterns, or null. */
function missingHalfOf(pattern: string, granted: Permissions): string | null {
  if (!pattern.endsWith("*")) {
    const below = `${trimSlashes(pattern)}/*`;
    if (pathsIn(granted).has(below)) return null;
    return `This grants access to the key ${pattern} only. For the keys under it, use --path ${shellWord(below)}`;
  }
  // Only a final `*` is a wildcard, so dropping `/*` from `/a*/*` would widen the permission.
  const directory = /^(.*[^*])\/\*$/s.exec(pattern)?.[1];
  if (directory === undefined || !granted.read.includes(pattern) || granted.read.includes(directory))
    return null;
  return `This grants access to the keys under ${directory} only. To list the directory too, use --path ${shellWord(directory)} --read`;
}

/** Formats a range of base64 keys. Bytes that are not printable ASCII appear as `\xNN`. */
function rangeText({ key, rangeEnd }: { readonly key: string; readonly rangeEnd: string }): string {
  const [from = "", to] = [key, rangeEnd].map((text) =>
    atob(text).replaceAll(/[^!-~]|\\/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`),
  );
  return to === "" ? from : `[${from}, ${to === "\\x00" ? "<open ended>" : to})`;
}

function indented(patterns: readonly string[]): string[] {
  return patterns.map((pattern) => `\t${pattern}`);
}

function roleName(call: Call): string {
  return onlyArgument(call, "Please provide a role name");
}

function pathsIn({ read, write }: Permissions): ReadonlySet<string> {
  return new Set([...read, ...write]);
}

function canonical(path: string): string {
  return posix.normalize(path.startsWith("/") ? path : `/${path}`);
}

function notCanonical(path: string): KvctlError {
  return new KvctlError("E_ARGUMENT", `Not canonical path; please use \`-path=${canonical(path)}\``);
}

function permissionsOfRole(
  call: Call,
  { isNew }: { readonly isNew: boolean },
): { readonly name: string; readonly permissions: Permissions } {
  const { flags } = call;
  const patterns = [...new Set(flags.texts("path"))];
  if (patterns.length === 0 || patterns.includes(""))
    throw new KvctlError("E_ARGUMENT", "No path specified; please use `-path`");
  for (const path of patterns) if (isNew && path !== canonical(path)) throw notCanonical(path);
  const given = ["read", "write", "readwrite", "rw"].filter((name) => flags.has(name));
  if (given.length !== 1) {
    throw new KvctlError("E_ARGUMENT", "Please specify exactly one of -read, -write or -readwrite");
  }
  const permissions = {
    read: given[0] === "write" ? [] : patterns,
    write: given[0] === "read" ? [] : patterns,
  };
  return { name: roleName(call), permissions };
}
