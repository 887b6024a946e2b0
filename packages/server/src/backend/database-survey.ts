// Finds what a takeover gets from etcd's database, how much memory that needs, and what prevents it. kvd and the rehearsal
// in kvctl both use it. It retains no key, so the data may be larger than the heap.

import type { Store } from "@kv/store";
import { LEASE_BYTES, pathOfKey, RAW_VALUES_LEVEL, rawFormOf, type KeyValue } from "@kv/store/internal";
import { AuthError } from "../auth/accounts/auth-error.ts";
import { importAccounts } from "../auth/takeover/etcd-accounts.ts";
import { message } from "../entries/v3/schema.ts";
import type { OpenBucket } from "./bolt-reader.ts";
import { accountsIn, checkFormat, depthErrorOf, emptyStore } from "./database-reader.ts";
import { scanKeys, type ScanOptions } from "./key-scan.ts";
import { corruptRecord, decodeRecord, leasesIn, UnsupportedDatabaseError } from "./record-reader.ts";
import { ETCD_LEASE } from "./records.ts";
import { TreeEstimate } from "./tree-estimate.ts";
import { V2Conflicts } from "./v2-conflicts.ts";

export interface Survey {
  /** etcd's revision. */
  readonly revision: number;
  /** The number of v3 keys. */
  readonly keyCount: number;
  readonly v2KeyCount: number;
  readonly leaseCount: number;
  /** This field and the next two describe the v3 API. */
  readonly userCount: number;
  readonly roleCount: number;
  readonly isAuthEnabled: boolean;
  /** An estimate of the store's `treeBytes`. */
  readonly neededBytes: number;
  readonly obstacles: readonly UnsupportedDatabaseError[];
}

interface SurveyOptions extends Omit<ScanOptions, "onKey"> {
  readonly v2: Store | null;
  /** The feature level at which the values are counted. */
  readonly level: number;
  /** Receives each key, and the memory that is needed so far. */
  readonly onKey?: (kv: KeyValue, neededBytes: number) => void;
}

/** The keys and the accounts of the v2 store. */
export const V2_NAMESPACES: readonly string[] = ["/1", "/2"];

export const SLICE_LEASES = 512;

/** The key of a record in the bucket `alarm`. */
const ALARM = message<{ type: number }>({ type: [2, "int"] });
const CORRUPT_ALARM = 2;

/** Yields its progress from 0 to 1 after each slice of work. @throws {BoltError | UnsupportedDatabaseError} */
export function* surveyDatabase(open: OpenBucket, options: SurveyOptions): Generator<number, Survey, void> {
  checkFormat(open);
  const obstacles: UnsupportedDatabaseError[] = [];
  if ([...open("alarm")].some(([key]) => decodeRecord("alarm", ALARM, key).type === CORRUPT_ALARM))
    obstacles.push(
      new UnsupportedDatabaseError(
        "etcd has raised a CORRUPT alarm, so its members may have different data",
        "start etcd, replace the member that etcdctl alarm list names, and run etcdctl alarm disarm",
      ),
    );
  const [accounts, { store }] = [accountsIn(open), emptyStore(0)];
  try {
    importAccounts(store, accounts);
  } catch (error) {
    if (!(error instanceof AuthError)) throw error;
    obstacles.push(new UnsupportedDatabaseError(error.message, "start etcd, and correct the user or role"));
  }
  let [leaseCount, keyCount] = [0, 0];
  for (const _ of leasesIn(open, "lease", ETCD_LEASE)) if (++leaseCount % SLICE_LEASES === 0) yield 0;
  let otherBytes = store.treeBytes + leaseCount * LEASE_BYTES;
  for (const path of V2_NAMESPACES) otherBytes += options.v2?.usage.at(path)?.sizeBytes ?? 0;

  const [tree, conflicts] = [new TreeEstimate(), options.v2 && new V2Conflicts(options.v2)];
  let depthError: UnsupportedDatabaseError | null = null;
  const onKey = (kv: KeyValue): void => {
    if (kv.version < 1 || kv.createRevision < 0 || kv.createRevision > kv.modRevision)
      throw corruptRecord("key");
    const path = pathOfKey(kv.key);
    keyCount++;
    depthError ??= depthErrorOf(kv.key);
    tree.add(path, options.level < RAW_VALUES_LEVEL ? kv.value : rawFormOf(kv.value));
    conflicts?.addKey(kv.key, path);
    options.onKey?.(kv, otherBytes + tree.sizeBytes);
  };
  const { revision } = yield* scanKeys(open, { ...options, onKey });
  return {
    revision,
    keyCount,
    v2KeyCount: conflicts?.keyCount ?? 0,
    leaseCount,
    userCount: accounts.users.length,
    roleCount: accounts.roles.length,
    isAuthEnabled: accounts.isEnabled,
    neededBytes: otherBytes + tree.sizeBytes,
    obstacles: obstacles.concat(depthError ?? [], [...(conflicts?.errors(accounts, keyCount) ?? [])]),
  };
}
