// Loads the database of a stopped etcd 3 member for a takeover.
//
// The store gets what etcd has served. If the database descends from a snapshot of kv, kv's own buckets are therefore
// ignored: they would revive keys, leases and permissions that etcd's clients did not have.

import { createHash } from "node:crypto";
import { limitsFor } from "@kv/http/internal/memory";
import type { Store } from "@kv/store";
import {
  fillImage,
  mergeV2Tree,
  MANY_LEASES_LEVEL,
  peekText,
  Tombstones,
  type KeyValue,
} from "@kv/store/internal";
import type { FileSystem } from "@kv/wal";
import { importAccounts } from "../auth/takeover/etcd-accounts.ts";
import { recordTakeover } from "../auth/accounts/takeover-record.ts";
import { keysBytesFor, leaseLimit } from "../memory/lease-limit.ts";
import { markShortScale } from "../replication/recovery/index-floor.ts";
import { runSliced } from "../scheduling/time-slicing.ts";
import { BoltError, numberIn, openBolt, type OpenBolt, type OpenBucket } from "./bolt-reader.ts";
import { membersIn, type V3Member } from "./cluster-metadata.ts";
import { accountsIn, emptyStore, readKvMeta } from "./database-reader.ts";
import { SLICE_LEASES, surveyDatabase, V2_NAMESPACES, type Survey } from "./database-survey.ts";
import { leasesIn, UnsupportedDatabaseError } from "./record-reader.ts";
import { ETCD_LEASE } from "./records.ts";

export interface LoadOptions {
  readonly fileSystem: FileSystem;
  /** etcd's v2 store at the committed index. */
  readonly v2: Store | null;
  /** The feature level of the new cluster. */
  readonly level: number;
  /** The limit for the store's `treeBytes`. */
  readonly budgetBytes: number;
  /** The clock of the store, if a member is to serve from it. */
  readonly now?: () => bigint;
  /** Awaited every few milliseconds. */
  readonly pause: () => Promise<void>;
  /** Receives increasing integers, up to 100. */
  readonly onProgress?: (percent: number) => void;
  /** For a rehearsal. It is called even if the load then fails, and keys above the budget are omitted instead of rejected. */
  readonly onSurvey?: (survey: Survey, hasKeys: boolean) => void;
}

export interface LoadedDatabase extends Survey {
  /** Has no members. Only `freezeWithLog` keeps its tombstones. */
  readonly store: Store;
  /** False if a rehearsal has omitted the v3 keys. */
  readonly hasKeys: boolean;
  readonly members: readonly V3Member[];
  /** A hash of the current v3 keys with their values, revisions and leases. No compaction changes it. */
  readonly keysHash: string;
}

/** The part of the time that the survey takes. */
const SURVEY_PERCENT = 80;

/** Returns the index of the last raft entry that etcd has applied to the database. @throws {BoltError} */
export function readConsistentIndex(path: string, fileSystem: FileSystem): Promise<number> {
  return withDatabase(path, fileSystem, ({ open }) => numberIn(open("meta"), "consistent_index"));
}

/** Whether a database has keys or users. An unreadable one may have. */
export async function mayHaveV3Data(path: string, fileSystem: FileSystem): Promise<boolean> {
  try {
    return await withDatabase(path, fileSystem, ({ open }) =>
      ["key", "authUsers"].some((name) => !open(name)[Symbol.iterator]().next().done),
    );
  } catch (error) {
    const isUnreadable = error instanceof BoltError || error instanceof UnsupportedDatabaseError;
    if (isUnreadable || (error instanceof Error && "syscall" in error)) return true;
    throw error;
  }
}

/** @throws {BoltError | UnsupportedDatabaseError} */
export function loadEtcdDatabase(path: string, options: LoadOptions): Promise<LoadedDatabase> {
  const { fileSystem, v2, level, budgetBytes, pause, onProgress, onSurvey } = options;
  let reported = 0;
  const report = (percent: number): void => {
    if (Math.floor(percent) > reported) onProgress?.((reported = Math.floor(percent)));
  };
  return withDatabase(path, fileSystem, async ({ open, fileBytes }) => {
    const members = membersIn(open);
    const keys: KeyValue[] = [];
    const tombstones = new Tombstones({ unknownThrough: 0, ranges: [] });
    let isOverBudget = false;
    const hash = createHash("sha256");
    const onKey = (kv: KeyValue, neededBytes: number): void => {
      const value = peekText(kv.value);
      // UTF-8 would turn all bytes that are not valid in it into one character.
      hash.update(
        `${kv.modRevision} ${kv.lease} ${kv.key.length} ${value.length} ${kv.key}${value}`,
        "utf16le",
      );
      isOverBudget ||= neededBytes > budgetBytes;
      if (!isOverBudget) keys.push(kv);
    };
    const work = surveyDatabase(open, {
      v2,
      level,
      onKey,
      tombstones,
      fileBytes,
      memoryBytes: budgetBytes / 2,
    });
    let step = work.next();
    for (; step.done !== true; step = work.next()) {
      report(SURVEY_PERCENT * step.value);
      await pause();
    }
    const [survey, keysHash] = [step.value, hash.digest("hex")];
    const hasKeys = !isOverBudget && survey.neededBytes <= budgetBytes;
    onSurvey?.(survey, hasKeys);
    if (survey.obstacles[0] !== undefined) throw survey.obstacles[0];
    if (!hasKeys && onSurvey) return { ...survey, store: emptyStore(0).store, hasKeys, members, keysHash };
    const { leaseCount } = survey;
    const reject = (reason: string, neededBytes: number): Error =>
      tooLarge(reason, keysBytesFor(neededBytes, level < MANY_LEASES_LEVEL ? 0 : leaseCount), members);
    if (!hasKeys) throw reject(overBudget(survey.neededBytes, budgetBytes), survey.neededBytes);
    const limit = leaseLimit(budgetBytes, level);
    if (level >= MANY_LEASES_LEVEL && leaseCount >= limit && !onSurvey)
      throw reject(
        `etcd has ${leaseCount} leases, but the memory budget allows ${limit}`,
        survey.neededBytes,
      );
    const store = await runSliced(
      buildStore(open, { revision: survey.revision, keys, tombstones }, options),
      () => {
        report(99 - ((99 - SURVEY_PERCENT) * keys.length) / (survey.keyCount || 1));
        return pause();
      },
    );
    if (store.treeBytes > budgetBytes && !onSurvey)
      throw reject(overBudget(store.treeBytes, budgetBytes), store.treeBytes);
    report(100);
    return { ...survey, store, hasKeys, members, keysHash };
  });
}

function* buildStore(
  open: OpenBucket,
  content: { revision: number; keys: KeyValue[]; tombstones: Tombstones },
  { v2, level, now }: LoadOptions,
): Generator<void, Store, void> {
  const { revision, keys, tombstones } = content;
  const { store, image } = emptyStore(v2 === null ? revision : Math.max(revision, v2.index) + 1, now);
  store.featureLevel = level;
  tombstones.evictBefore(Infinity);
  store.changes.importTombstones(tombstones);
  store.changes.favorSmallEvents(); // or the next write would invalidate the tombstones
  let leaseCount = 0;
  for (const { id, ttl } of leasesIn(open, "lease", ETCD_LEASE)) {
    store.leases.grantFlat(id, ttl, null, 0);
    if (++leaseCount % SLICE_LEASES === 0) yield;
  }
  const namespaces = V2_NAMESPACES.flatMap((path) => v2?.rules.tree.at(path) ?? []);
  if (v2 !== null) yield* mergeV2Tree(image, namespaces);
  if (!(yield* fillImage(image, keys, []))) throw new BoltError("the keys are inconsistent");
  importAccounts(store, accountsIn(open));
  recordTakeover(store, v2);
  if (readKvMeta(open)?.isShortScale !== false) markShortScale(store);
  return store;
}

function overBudget(neededBytes: number, budgetBytes: number): string {
  return `the data needs ${Math.ceil(neededBytes / 2 ** 20)} MiB, but the memory budget for keys is ${Math.floor(budgetBytes / 2 ** 20)} MiB`;
}

function tooLarge(reason: string, neededBytes: number, members: readonly V3Member[]): Error {
  const { heapMiB, memoryMiB } = limitsFor(neededBytes, members.length === 1 ? "single" : "clustered");
  return new UnsupportedDatabaseError(
    reason,
    `give every member at least ${memoryMiB} MiB of memory, and set NODE_OPTIONS=--max-old-space-size=${heapMiB}`,
  );
}

async function withDatabase<T>(
  path: string,
  fileSystem: FileSystem,
  read: (bolt: OpenBolt) => T | Promise<T>,
): Promise<T> {
  const handle = await fileSystem.open(path, "read", 0);
  try {
    const file = handle.fd ?? Buffer.alloc((await fileSystem.status(path))?.sizeBytes ?? 0);
    if (typeof file !== "number") await handle.read(file, 0);
    const bolt = openBolt(file);
    return await Promise.resolve(bolt)
      .then(read)
      .finally(() => {
        if (bolt.hasChanged())
          throw new UnsupportedDatabaseError("the database changed while it was read", "stop etcd first");
      });
  } finally {
    await handle.close();
  }
}
