// Resolves a command's member argument.

import type { Member } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";

/** Finds a member by ID, or else by name. @throws {KvctlError} unless exactly one matches */
export function findMember(members: readonly Member[], target: string): Member {
  const byId = members.filter(({ id }) => id === target);
  const [found, ...others] = byId.length > 0 ? byId : members.filter(({ name }) => name === target);
  if (found === undefined) throw new KvctlError("E_ARGUMENT", `no member has the ID or name ${target}`);
  if (others.length > 0) throw new KvctlError("E_ARGUMENT", `several members are named ${target}; use an ID`);
  return found;
}
