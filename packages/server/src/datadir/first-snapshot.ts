// Builds the snapshot with which a restore, a takeover or a forced recovery begins a raft log. No field of its
// specification is optional, so that none of them can leave a question undecided.
//
// Each write takes a store index. Members that different releases have restored separately must end up with equal states,
// so the order of the writes must not change.

import { EMPTY_CONF_STATE, type ConfState, type NodeId } from "@kv/raft";
import { assert } from "@kv/shared/assert";
import type { Store } from "@kv/store";
import type { Member } from "../api/server-api.ts";
import { attributesPath, MEMBERS, REMOVED, storedMembers } from "../cluster/cluster.ts";
import { attributesJson, raftAttributesJson } from "../cluster/member.ts";
import { clusterVersionAt } from "../config/feature-level.ts";
import { TOKEN_KEY_PATH } from "../entries/auth-paths.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";

export interface FirstSnapshot {
  /** Replaces the stored membership and feature level. A forced recovery has applied its changes already. */
  readonly cluster:
    | {
        readonly members: readonly FirstMember[];
        readonly removedIds: readonly string[];
        readonly level: number;
      }
    | "keep";
  /** `restart` gives each lease its full TTL. A time, in Unix nanoseconds, turns the leases into TTLs of their keys. */
  readonly leases: "keep" | "restart" | bigint;
  /** Every reader of a backup knows the key in it that signs tokens. */
  readonly tokenKey: "keep" | "drop";
  /** Further keys of the cluster's own, by path. */
  readonly records: Readonly<Record<string, string>>;
  /** Raises the store index above any that clients have seen, after the other writes. etcd's revisions are kept. */
  readonly index: (() => void) | "keep";
}

/** A member of the new raft log. Without a name, it publishes its attributes at startup. */
export interface FirstMember extends Member {
  readonly isLearner: boolean;
}

/** Changes `store` into the state of the snapshot. */
export function buildFirstSnapshot(
  store: Store,
  { cluster, leases, tokenKey, records, index }: FirstSnapshot,
): void {
  const put = (path: string, value: string): void =>
    void store.set(path, { dir: false, value, expiration: null, refresh: false });
  if (leases === "restart") for (const { id } of store.leases.all()) store.leases.renew(id, null);
  else if (leases !== "keep") store.leases.replaceWithTtls(leases);
  for (const path of [
    ...(cluster === "keep" ? [] : [MEMBERS, REMOVED]),
    ...(tokenKey === "keep" ? [] : [TOKEN_KEY_PATH]),
  ])
    if (store.peekNode(path) !== null) store.delete(path, { dir: true, recursive: true });
  if (cluster !== "keep") {
    for (const { id, name, peerUrls, clientUrls, isLearner } of cluster.members) {
      put(
        `${MEMBERS}/${id}/raftAttributes`,
        raftAttributesJson(peerUrls, isLearner ? { autoPromote: false } : null),
      );
      if (name !== "") put(attributesPath(id), attributesJson(name, clientUrls));
    }
    assert(storedMembers(store).length === cluster.members.length, "the first snapshot lacks a member");
    for (const id of cluster.removedIds) put(`${REMOVED}/${id}`, "");
    put(VERSION_PATH, clusterVersionAt(cluster.level));
    store.featureLevel = cluster.level;
  }
  for (const [path, value] of Object.entries(records)) put(path, value);
  if (index !== "keep") index();
}

/** Returns raft's configuration in the snapshot. */
export function firstConfState(members: readonly Pick<FirstMember, "id" | "isLearner">[]): ConfState {
  const idsOf = (isLearner: boolean): NodeId[] =>
    members.flatMap((one) => (one.isLearner === isLearner ? [one.id] : []));
  return { ...EMPTY_CONF_STATE, voters: idsOf(false), learners: idsOf(true) };
}
