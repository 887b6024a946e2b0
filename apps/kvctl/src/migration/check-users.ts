// Users do not come back to v2, which takes no passwords that are hashed already. Before `to-v2` switches, those of both sides are
// compared: v2 may have old ones, or none but a root and guests who may do everything.

import { EtcdError } from "@kv/client";
import type { Client } from "@kv/client";
import type { V3Picture } from "@kv/gateway/moving";
import type { Call } from "../commands/command.ts";
import { INDEX_KEY } from "./index-key.ts";
import { failure } from "./sides.ts";
import { asksForUsers, BUILT_IN_ROLE, isAuthOn } from "./users.ts";

/** What each `user NAME` and `role NAME` may do, as a text that is the same for the same rights. */
type Rights = ReadonlyMap<string, string>;

const STORED = /^\/2\/(user|role)s\/(.+)$/s;

/**
 * Resolves with a warning; null: v2 asks nobody, or gateways have had no users of their own.
 *
 * @throws {KvctlError} when other people would get in than at gateways, or nobody can tell
 */
export async function checkUsers(found: V3Picture, client: Client, { flags }: Call): Promise<string | null> {
  if (!(await isAuthOn(client))) {
    if (!asksForUsers(found)) return null;
    const effect = "whoever reaches one could read and write all keys";
    const cure = "make their users and roles there, guest included, and switch authentication on";
    throw failure(`nothing was switched: gateways ask for users, and v2 does not, so ${effect}: ${cure}`);
  }
  if (!found.isMoved && !asksForUsers(found)) return null;
  const doubt = await doubtOf(found, client);
  if (doubt !== null && !flags.has("other-users"))
    throw failure(`nothing was switched: ${doubt}. --other-users goes on with the users of v2 as they are`);
  return "Warning:  users, passwords and roles are from now on those that v2 has: passwords cannot be compared";
}

/** Why v2 may let in other people, and what to do about it; null: all that can be compared is the same. */
async function doubtOf(found: V3Picture, client: Client): Promise<string | null> {
  if (!asksForUsers(found)) return "v2 asks for users, and gateways do not";
  const there = await rightsInV2(client);
  if (there === null) return "v2 shows its users only to root, so they cannot be compared: add -u root";
  const here = new Map<string, string>();
  const written: string[] = [];
  for (const { path, value, revision } of found.nodes.values()) {
    const [, kind, name] = STORED.exec(path) ?? [];
    if (value === null || kind === undefined || (kind === "role" && name === BUILT_IN_ROLE)) continue;
    here.set(`${kind} ${name}`, storedRights(value, found));
    if (kind === "user" && revision > found.switchedAt) written.push(`${kind} ${name}`);
  }
  const names = [...new Set([...here.keys(), ...there.keys()])].toSorted();
  const others = names.filter((name) => here.get(name) !== there.get(name));
  const doubts: string[] = [];
  if (others.length > 0)
    doubts.push(`v2 has other rights than gateways for ${others.join(", ")}: make them the same there`);
  if (written.length > 0)
    doubts.push(
      `passwords cannot be compared, and may be new for ${written.toSorted().join(", ")}: set them there first`,
    );
  return doubts.length === 0 ? null : doubts.join("; ");
}

/** null for somebody whom v2 does not tell them. */
async function rightsInV2({ auth }: Client): Promise<Rights | null> {
  const rights = new Map<string, string>();
  try {
    for (const { name, roles } of await auth.users()) rights.set(`user ${name}`, textOf({ roles }));
    for (const { name, permissions } of await auth.roles())
      if (name !== BUILT_IN_ROLE) rights.set(`role ${name}`, textOf(permissions));
  } catch (error) {
    if (error instanceof EtcdError && error.status === 401) return null;
    throw error;
  }
  return rights;
}

/** Of a user or role as the store has it. One that v3 software has damaged is like none of v2. */
function storedRights(json: string, { nodes }: V3Picture): string {
  try {
    const stored: unknown = JSON.parse(json);
    const held = fieldOf(stored, "roles");
    // A user keeps the name of a role that was removed, and v2's list leaves that out.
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
  // A `to-v2` that was killed has left guests its own key.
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
