// Client for the auth API. Updates send only the grant or revocation, so concurrent admins do not overwrite
// each other's changes.

import { signal } from "@preact/signals";
import { offerUndo } from "../parts/notice.ts";
import { client, ConsoleError, requestJson } from "../session/api.ts";

/** A role and the key patterns that it can read and write. */
export interface Role {
  readonly name: string;
  readonly read: readonly string[];
  readonly write: readonly string[];
  /** Describes the key ranges that the v3 API has granted. */
  readonly ranges?: readonly string[];
}

export interface User {
  readonly name: string;
  readonly roles: readonly string[];
}

export interface Access {
  readonly isEnabled: boolean;
  readonly users: readonly User[];
  readonly roles: readonly Role[];
}

export type Permission = "read" | "write";

interface WireRole {
  readonly role: string;
  readonly ranges?: readonly Readonly<Record<"type" | "key" | "rangeEnd", string>>[];
  readonly permissions: { readonly kv: Readonly<Record<Permission, readonly string[] | null>> };
}

interface WireUser {
  readonly user: string;
  readonly roles?: readonly WireRole[] | null;
}

/** Describes the effect of deleting a role. `guest` is special: it applies to clients without credentials. */
export function lossWith(role: string, { isEnabled, users }: Access): string {
  if (role === "guest") {
    return isEnabled
      ? "Clients without credentials will be denied immediately, including for reads."
      : "This role is not in use.";
  }
  const holders = users.filter(({ roles }) => roles.includes(role)).map(({ name }) => name);
  return holders.length === 0 ? "No user has this role." : `${holders.join(", ")} will lose its permissions.`;
}

/** Returns what guests may do with every key: "read", "write", "read and write" or "". */
export function fullGuestAccess({ roles }: Access): string {
  const guest = roles.find(({ name }) => name === "guest");
  // On /v2, a guest's recursive read needs only the directory's own path.
  const everything = { read: ["*", "/*", "/"], write: ["*", "/*"] };
  return (["read", "write"] as const)
    .filter((permission) => guest?.[permission].some((pattern) => everything[permission].includes(pattern)))
    .join(" and ");
}

/** The current users and roles, or null before the first read. */
export const access = signal<Access | null>(null);

let readCount = 0;
let shownRead = 0;

export async function readAccess(gone?: AbortSignal): Promise<void> {
  const number = ++readCount;
  const [{ enabled }, { users }, { roles }] = await Promise.all([
    requestJson<{ enabled: boolean }>("/v2/auth/enable", { signal: gone }),
    requestJson<{ users: readonly WireUser[] | null }>("/v2/auth/users", { signal: gone }),
    requestJson<{ roles: readonly WireRole[] | null }>("/v2/auth/roles", { signal: gone }),
  ]);
  if (number < shownRead) return; // a poll must not replace what a later write has read
  shownRead = number;
  access.value = {
    isEnabled: enabled,
    users: (users ?? []).map((user) => ({
      name: user.user,
      roles: (user.roles ?? []).map(({ role }) => role),
    })),
    roles: (roles ?? []).map(({ role, ranges, permissions: { kv } }) => ({
      name: role,
      read: kv.read ?? [],
      write: kv.write ?? [],
      ...(ranges && { ranges: ranges.map((range) => `${range.type} ${rangeText(range)}`) }),
    })),
  };
}

/** Formats a range of base64 keys. Bytes that are not printable ASCII appear as `\xNN`. */
function rangeText({ key, rangeEnd }: { readonly key: string; readonly rangeEnd: string }): string {
  const [from = "", to] = [key, rangeEnd].map((text) =>
    atob(text).replaceAll(/[^!-~]|\\/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`),
  );
  return to === "" ? from : `[${from}, ${to === "\\x00" ? "<open ended>" : to})`;
}

async function change(path: string, json: object): Promise<void> {
  await requestJson(`/v2/auth/${path}`, { method: "PUT", json });
  await readAccess();
}

const userPath = (name: string): string => `users/${encodeURIComponent(checkName(name))}`;
const rolePath = (name: string): string => `roles/${encodeURIComponent(checkName(name))}`;

/** @throws if the URL would stand for another name, as `web/` does for `web`. */
function checkName(name: string): string {
  if (/\/|^\.\.?$/.test(name))
    throw new ConsoleError("Use etcdctl 3 for a name that has a slash or is . or ..");
  return name;
}

/** Enables or disables auth, which may change the current user's permissions. */
export async function enableAccess(isEnabled: boolean): Promise<void> {
  await (isEnabled ? client().auth.enable() : client().auth.disable());
}

/** @throws if the name could never log in, or if the user exists, because the same request would change that user's password. */
export async function createUser(name: string, password: string): Promise<void> {
  // Basic authentication ends the name at its first colon.
  if (name === "" || name.includes(":"))
    throw new ConsoleError("A user name must not be empty or contain a colon.");
  await readAccess();
  if (access.value?.users.some((user) => user.name === name) === true)
    throw new ConsoleError("A user with this name already exists.");
  await change(userPath(name), { user: name, password });
}

/**
 * Does not reload the list: passwords are not displayed, and a user who changed their own would be rejected
 * with the old one.
 */
export async function setPassword(name: string, password: string): Promise<void> {
  await client().auth.setPassword(checkName(name), password);
}

export async function deleteUser(name: string): Promise<void> {
  await client().auth.removeUser(checkName(name));
  await readAccess();
}

export async function grantRole(user: string, role: string): Promise<void> {
  await change(userPath(user), { user, grant: [role] });
}

export async function revokeRole(user: string, role: string): Promise<void> {
  await change(userPath(user), { user, revoke: [role] });
  const message = `Revoked role ${role} from ${user}.`;
  offerUndo(message, message, () => grantRole(user, role));
}

/** Also revokes the new role from the users that still have the name of a role that etcd 2 or kvd 1.5 has removed. */
export async function createRole(name: string): Promise<void> {
  await putEmptyRole(name);
  for (const user of access.value?.users ?? [])
    if (user.roles.includes(name)) await change(userPath(user.name), { user: user.name, revoke: [name] });
}

function putEmptyRole(name: string): Promise<void> {
  return change(rolePath(name), { role: name, permissions: { kv: { read: [], write: [] } } });
}

export async function deleteRole(name: string): Promise<void> {
  await client().auth.removeRole(checkName(name));
  await readAccess();
}

/**
 * Grants a pattern. A read permission for `DIR/*` comes with one for `DIR`, because the server checks a listing
 * against the directory's own path.
 */
export function grantPattern(role: Role, permission: Permission, pattern: string): Promise<void> {
  const missing = withDirectory(permission, pattern).filter((one) => !role[permission].includes(one));
  // The server reports a duplicate.
  return grantPatterns(role.name, permission, missing.length > 0 ? missing : [pattern]);
}

/** Revokes what `grantPattern` grants. A listing includes values, so `DIR` must not stay readable. */
export async function revokePattern(role: Role, permission: Permission, pattern: string): Promise<void> {
  const { name } = role;
  const patterns = withDirectory(permission, pattern).filter((one) => role[permission].includes(one));
  await change(rolePath(name), { role: name, revoke: { kv: { [permission]: patterns } } });
  const message = `Revoked ${permission} permission on ${patterns.join(" and ")} from ${name}.`;
  offerUndo(message, message, () => grantPatterns(name, permission, patterns));
}

function grantPatterns(role: string, permission: Permission, patterns: readonly string[]): Promise<void> {
  return change(rolePath(role), { role, grant: { kv: { [permission]: patterns } } });
}

function withDirectory(permission: Permission, pattern: string): readonly string[] {
  // Only a final `*` is a wildcard, so dropping `/*` from `/a*/*` would widen the permission.
  const directory = /^(.*[^*])\/\*$/s.exec(pattern)?.[1];
  return permission === "read" && directory !== undefined ? [directory, pattern] : [pattern];
}
