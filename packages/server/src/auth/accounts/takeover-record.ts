// Records in the replicated state that a cluster took over etcd 3's data. kv's defaults would otherwise admit clients
// that etcd did not: through HTTP proxies, through ports without mTLS, and as guests.
//
// The record is part of the cluster's first snapshot, and no entry changes it. kv 1.3.0 keeps it and ignores it.

import type { Store } from "@kv/store";
import { recordNames, USERS } from "./auth-records.ts";

/** It is outside /2, which a migration copies to other clusters. */
const RECORD_PATH = "/0/etcd3_takeover";
/** The same path, for a search of a snapshot's bytes. */
export const TAKEOVER_RECORD_BYTES: Buffer = Buffer.from(JSON.stringify(RECORD_PATH));
const WITH_V2_USERS = "v2-users";

/** What a cluster remembers about etcd. */
export interface TakeoverRecord {
  /** Whether etcd's v2 API had users, which certificates could name. */
  readonly hadV2Users: boolean;
}

/** Marks an offline store, which takes one index. `v2` is etcd's v2 store. */
export function recordTakeover(store: Store, v2: Store | null): void {
  const value = v2 !== null && recordNames(v2, USERS).length > 0 ? WITH_V2_USERS : "true";
  store.set(RECORD_PATH, { dir: false, value, expiration: null, refresh: false });
}

/** Returns null if kv created the cluster, or kv 1.3.0 took it over. */
export function takeoverOf(state: Pick<Store, "peek">): TakeoverRecord | null {
  const value = state.peek(RECORD_PATH);
  return value === null ? null : { hadV2Users: value === WITH_V2_USERS };
}
