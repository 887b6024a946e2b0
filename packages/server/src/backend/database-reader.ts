// Loads a database of etcd 3.4 to 3.7, or one from database-writer.ts, into a store. It keeps only the latest revision
// of each key in memory.

import { StoreImage, type Store } from "@kv/store";
import { fillImage, STAT_NAMES, type KeyValue } from "@kv/store/internal";
import { ETCD_ROLE, ETCD_USER, importAccounts, type EtcdAccounts } from "../auth/takeover/etcd-accounts.ts";
import { recordTakeover } from "../auth/accounts/takeover-record.ts";
import { NAMESPACES, newStore } from "../cluster/cluster.ts";
import { checkedPathOf } from "../entries/v3/v3-limits.ts";
import { V3Error } from "../errors/v3-error.ts";
import { markShortScale } from "../replication/recovery/index-floor.ts";
import { withoutPauses } from "../scheduling/time-slicing.ts";
import { BoltError, numberIn, valueIn, type OpenBucket } from "./bolt-reader.ts";
import { scanKeys } from "./key-scan.ts";
import { leasesIn, messagesIn, UnsupportedDatabaseError } from "./record-reader.ts";
import {
  AUTH_REVISION,
  ETCD_LEASE,
  KV_FORMAT,
  KV_LEASE,
  KV_META,
  KV_NODE,
  type KvMeta,
  type Origin,
} from "./records.ts";

/** The storage versions that kv can read. etcd records one from 3.6 on, and leaves it empty during an upgrade. */
const KNOWN_STORAGE_VERSION = /^(?:3\.[4-7]\.\d+)?$/;

/** The content of a database. */
export interface Database {
  readonly store: Store;
  /** Null unless kv wrote the database, and etcd has changed no key, user or role since. */
  readonly origin: Origin | null;
  /** Whether the database has kv's buckets, but they were ignored because of such a change. */
  readonly isOutdated: boolean;
}

export { UnsupportedDatabaseError };

/** Returns kv's record, or null if only etcd has written the database. @throws {BoltError} */
export function readKvMeta(open: OpenBucket): KvMeta | null {
  const [meta = null] = messagesIn(open, "kvMeta", KV_META);
  return meta;
}

/** `memoryBytes` is as in `ScanOptions`. @throws {BoltError | UnsupportedDatabaseError | AuthError} */
export function readDatabase(open: OpenBucket, memoryBytes: number): Database {
  const meta = checkFormat(open);
  const keys: KeyValue[] = [];
  const onKey = (kv: KeyValue): void => void keys.push(kv);
  const { revision, changedAt } = withoutPauses(scanKeys(open, { onKey, memoryBytes }));
  const accounts = accountsIn(open);
  // A compaction may have removed the record of a delete, but the number of keys still shows it.
  const isCurrent =
    meta !== null &&
    changedAt <= meta.index &&
    keys.length === meta.keyCount &&
    accounts.isEnabled === meta.isAuthEnabled &&
    numberIn(open("auth"), "authRevision") === AUTH_REVISION;

  const { store, image } = emptyStore(revision);
  if (isCurrent) {
    for (const [at, name] of STAT_NAMES.entries()) store.rules.stats[name] = meta.stats[at] ?? 0;
    image.tree.leases.clockMs = meta.leaseClockMs;
    for (const { keptDepth, isGuestOwned, ...lease } of leasesIn(open, "kvLeases", KV_LEASE)) {
      const owner = isGuestOwned ? "" : lease.owner || null;
      image.tree.leases.put({ ...lease, owner, ...(keptDepth >= 0 && { keptDepth }) });
    }
  } else {
    for (const { key } of keys) {
      const error = depthErrorOf(key);
      if (error !== null) throw error;
    }
  }
  // With kv's buckets, the lease of a key is either among kv's own, or stands for a TTL. etcd may have granted others.
  const covered = new Set(isCurrent ? keys.map(({ lease }) => lease) : []);
  for (const { id, ttl } of leasesIn(open, "lease", ETCD_LEASE))
    if (!covered.has(id) && store.leases.get(id, null) === null) store.leases.grantFlat(id, ttl, null, 0);
  if (!withoutPauses(fillImage(image, keys, isCurrent ? messagesIn(open, "kvNodes", KV_NODE) : [])))
    throw new BoltError("the keys are inconsistent");
  if (isCurrent) return { store, origin: meta, isOutdated: false };
  importAccounts(store, accounts);
  recordTakeover(store, null);
  if (meta?.isShortScale !== false) markShortScale(store);
  return { store, origin: null, isOutdated: meta !== null };
}

/** Like `readKvMeta`, and checks that kv can read the database. @throws {BoltError | UnsupportedDatabaseError} */
export function checkFormat(open: OpenBucket): KvMeta | null {
  if (!open("key").exists || !open("meta").exists)
    throw new UnsupportedDatabaseError(
      "it is a bbolt database, but not one of etcd",
      "restore a snapshot of etcd",
    );
  const version = valueIn(open("meta"), "storageVersion")?.toString() ?? "";
  if (!KNOWN_STORAGE_VERSION.test(version))
    throw new UnsupportedDatabaseError(
      `its storage version ${JSON.stringify(version.slice(0, 20))} is later than etcd 3.7's`,
      "upgrade kv, or start etcd and downgrade the cluster to 3.7",
    );
  const meta = readKvMeta(open);
  if (meta !== null && meta.format !== KV_FORMAT)
    throw new UnsupportedDatabaseError("it requires a newer release of kv", "upgrade kv");
  return meta;
}

/** Returns an empty store at feature level 2, and the image through which to fill it. */
export function emptyStore(index: number, now?: () => bigint): { store: Store; image: StoreImage } {
  const store = newStore(now);
  const image = new StoreImage(index, { namespaces: NAMESPACES });
  store.adopt(image);
  store.featureLevel = 2;
  return { store, image };
}

/** @throws {BoltError} */
export function accountsIn(open: OpenBucket): EtcdAccounts {
  return {
    isEnabled: valueIn(open("auth"), "authEnabled")?.[0] === 1,
    users: [...messagesIn(open, "authUsers", ETCD_USER)],
    roles: [...messagesIn(open, "authRoles", ETCD_ROLE)],
  };
}

/** Returns an error if a key has too many slashes for the tree. */
export function depthErrorOf(key: string): UnsupportedDatabaseError | null {
  try {
    checkedPathOf(key);
    return null;
  } catch (cause) {
    if (!(cause instanceof V3Error)) throw cause;
    return new UnsupportedDatabaseError(
      `${cause.message}, and starts with ${JSON.stringify(key.slice(0, 80))}`,
      "start etcd, and delete the key",
    );
  }
}
