// Compares the v2 users with the gateways' before `to-v2` switches. Users cannot be copied back, because v2
// does not accept hashed passwords, so v2 may have stale users or only root and an unrestricted guest role.

import { EtcdError } from "@kv/client";
import type { Client } from "@kv/client";
import type { V3Snapshot } from "@kv/gateway/internal";
import type { Call } from "../cli/command.ts";
import { INDEX_KEY } from "./index-key.ts";
import { failure } from "../errors/kvctl-error.ts";
import { isAuthEnabled, BUILT_IN_ROLE, isAuthOn } from "./auth-state.ts";

/** Maps `user NAME` and `role NAME` to a canonical encoding of their permissions. */
type Permissions = ReadonlyMap<string, string>;

const STORED = /^\/2\/(user|role)s\/(.+)$/s;

/**
 * Checks the users and returns a warning, or null if v2 has no authentication or the gateways never had their
 * own users.
 *
 * @throws {KvctlError} if v2 would grant different access than the gateways, or the users cannot be compared
 */
export async function checkUsers(found: V3Snapshot, client: Client, { flags }: Call): Promise<string | null> {
  if (!(await isAuthOn(client))) {
    if (!isAuthEnabled(found)) return null;
    const effect = "any client of a gateway could read and write all keys";
    const hint = "create the same users and roles in v2, including guest, and enable authentication there";
    throw failure(
      `nothing was switched: authentication is enabled on the gateways but not in v2, so ${effect}: ${hint}`,
    );
  }
  if (!found.isMoved && !isAuthEnabled(found)) return null;
  const caveat = await usersMismatch(found, client);
  if (caveat !== null && !flags.has("other-users"))
    throw failure(
      `nothing was switched: ${caveat}. To proceed with the existing v2 users, add --other-users`,
    );
  return "Warning:  the v2 users, passwords and roles apply from now on; passwords cannot be compared";
}

/** Describes how v2's users differ and how to fix that, or returns null if everything comparable matches. */
async function usersMismatch(found: V3Snapshot, client: Client): Promise<string | null> {
  if (!isAuthEnabled(found)) return "authentication is enabled in v2 but not on the gateways";
  const there = await permissionsInV2(client);
  if (there === null) return "only root can list the v2 users for comparison; add -u root";
  const here = new Map<string, string>();
  const written: string[] = [];
  for (const { path, value, revision } of found.nodes.values()) {
    const [, kind, name] = STORED.exec(path) ?? [];
    if (value === null || kind === undefined || (kind === "role" && name === BUILT_IN_ROLE)) continue;
    here.set(`${kind} ${name}`, storedPermissions(value, found));
    if (kind === "user" && revision > found.switchedAt) written.push(`${kind} ${name}`);
  }
  const names = [...new Set([...here.keys(), ...there.keys()])].toSorted();
  const others = names.filter((name) => here.get(name) !== there.get(name));
  const mismatches: string[] = [];
  if (others.length > 0)
    mismatches.push(
      `permissions differ between v2 and the gateways for ${others.join(", ")}: update them in v2`,
    );
  if (written.length > 0)
    mismatches.push(
      `passwords cannot be compared, and may have changed for ${written.toSorted().join(", ")}: set them in v2 first`,
    );
  return mismatches.length === 0 ? null : mismatches.join("; ");
}

/** Returns v2's permissions, or null if the current user may not list them. */
async function permissionsInV2({ auth }: Client): Promise<Permissions | null> {
  const byName = new Map<string, string>();
  try {
    for (const { name, roles } of await auth.users()) byName.set(`user ${name}`, textOf({ roles }));
    for (const { name, permissions } of await auth.roles())
      if (name !== BUILT_IN_ROLE) byName.set(`role ${name}`, textOf(permissions));
  } catch (error) {
    if (error instanceof EtcdError && error.status === 401) return null;
    throw error;
  }
  return byName;
}

/** Encodes a stored user or role. A record that a v3 client has corrupted matches nothing in v2. */
function storedPermissions(json: string, { nodes }: V3Snapshot): string {
  try {
    const stored: unknown = JSON.parse(json);
    const held = fieldOf(stored, "roles");
    // A user keeps the names of removed roles, but v2 omits them from its listing.
    const roles = Array.isArray(held)
      ? held.filter((role) => role === BUILT_IN_ROLE || nodes.has(`/2/roles/${role}`))
      : [];
    const kv = fieldOf(fieldOf(stored, "permissions"), "kv");
    return textOf({
      roles,
      read: fieldOf(kv, "read"),
      write: fieldOf(kv, "write"),
    });
  } catch (error) {
    if (error instanceof SyntaxError) return json;
    throw error;
  }
}

function fieldOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
}

function textOf({ roles, read, write }: Partial<Record<"roles" | "read" | "write", unknown>>): string {
  // Ignore the guest permission that a killed `to-v2` may have left behind.
  const lists = [roles, read, write].map((list) =>
    Array.isArray(list)
      ? list
          .map(String)
          .filter((one) => one !== INDEX_KEY)
          .toSorted()
      : [],
  );
  return JSON.stringify(lists);
}
