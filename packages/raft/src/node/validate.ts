// What programs hand to a node by mistake, found at the call. Inside of the loop it would be a failure of the node, on a leader
// of all places.

import { parseNodeId } from "../codec/index.ts";
import { RaftError } from "../errors.ts";
import {
  ConfChangeType,
  NONE,
  type ConfChange,
  type ConfChangeV2,
  type ConfState,
  type NodeId,
} from "../types.ts";
import type { AsyncNodeOptions, NodeOptions } from "./options.ts";

/** Why `data` is not bytes, or null. Hot path. */
export function findBytesFault(data: unknown, name: string): RaftError | null {
  // Not by `instanceof`: test runners have arrays of their own.
  if (ArrayBuffer.isView(data) && "BYTES_PER_ELEMENT" in data && data.BYTES_PER_ELEMENT === 1) return null;
  return new RaftError("E_CONFIG", `${name} must be a Uint8Array, not ${describe(data)}`);
}

/** Why `data` is neither bytes nor gives some piece by piece, or null. */
export function findStateFault(data: unknown): RaftError | null {
  if (typeof data === "object" && data !== null && Symbol.asyncIterator in data) return null;
  return findBytesFault(data, "the state in a snapshot");
}

/** Why a change of membership cannot be proposed by anybody, or null. */
export function findChangeFault(change: Omit<ConfChange, "id"> | ConfChangeV2): RaftError | null {
  for (const { type, nodeId } of "changes" in change ? change.changes : [change]) {
    if (!Object.values(ConfChangeType).includes(type))
      return new RaftError("E_CONFIG", `type must be a ConfChangeType, not ${describe(type)}`);
    const fault = findIdFault(nodeId);
    if (fault !== null) return fault;
  }
  const { context } = change;
  return context === null || context === undefined ? null : findBytesFault(context, "context");
}

/** The same for a change that brings its own `id`, and may name nobody. */
export function findSubmittedFault(change: ConfChange): RaftError | null {
  const { id, nodeId }: { readonly id: unknown; readonly nodeId: NodeId } = change;
  if (typeof id !== "string" || !/^[0-9a-f]{1,16}$/i.test(id))
    return new RaftError("E_CONFIG", `id must be a number of 64 bits in hex, not ${describe(id)}`);
  return nodeId === NONE ? null : findChangeFault(change);
}

/** @throws {RaftError} E_CONFIG naming the option that is not acceptable. */
export function checkOptions({ raft, tickMs, bootstrap, snapshots }: NodeOptions | AsyncNodeOptions): void {
  for (const { id } of [raft, ...(bootstrap ?? [])]) {
    const fault = findIdFault(id);
    if (fault !== null) throw fault;
  }
  const confState = raft.confState ?? null; // null, as from an empty column, is none as well
  if (confState !== null) checkConfState(confState);
  if (!(tickMs > 0 && tickMs < Number.POSITIVE_INFINITY)) {
    throw new RaftError("E_CONFIG", `tickMs must be a positive number, not ${tickMs}`);
  }
  if (bootstrap !== undefined && bootstrap.length > 0 && !bootstrap.some(({ id }) => id === raft.id)) {
    throw new RaftError(
      "E_CONFIG",
      `${raft.id} is not in the bootstrap list: a member that joins later gets none, and is added at the leader`,
    );
  }
  for (const name of ["take", "onError"] as const) {
    if (snapshots === undefined || typeof snapshots[name] === "function") continue;
    throw new RaftError("E_CONFIG", `snapshots.${name} must be a function`);
  }
}

/** It comes from the program's own disk, where it may have become text, or lost a part. */
function checkConfState(confState: ConfState): void {
  for (const name of ["voters", "learners", "votersOutgoing", "learnersNext"] as const) {
    const ids: unknown = confState[name];
    if (!Array.isArray(ids))
      throw new RaftError("E_CONFIG", `confState.${name} must be a list, not ${describe(ids)}`);
    for (const id of confState[name]) {
      const fault = findIdFault(id);
      if (fault !== null) throw fault;
    }
  }
}

function findIdFault(id: NodeId): RaftError | null {
  if (typeof id === "string" && id !== NONE && isNormal(id)) return null;
  return new RaftError(
    "E_CONFIG",
    `${describe(id)} is no id of a member: make one with parseNodeId, not "0"`,
  );
}

function isNormal(id: NodeId): boolean {
  try {
    return parseNodeId(id) === id;
  } catch {
    return false;
  }
}

function describe(value: unknown): string {
  return typeof value === "string" ? `"${value}"` : value === null ? "null" : typeof value;
}
