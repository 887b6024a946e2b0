// Writes entries to a v2 server. The writes are idempotent, so one with an unknown outcome is retried.

import { dirname } from "node:path/posix";
import { ClientError, EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client, KeyResult } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { failure } from "../errors/kvctl-error.ts";
import { TXN_LIMITS, splitIntoBatches } from "../tree/batches.ts";
import { createRetrier, forEachConcurrently } from "./bulk.ts";
import type { Entry } from "./format.ts";
import type { ImportMarks } from "./import-marks.ts";
import { writeAtomically } from "./write-atomic.ts";
import { isTemporary } from "../errors/format-error.ts";
import type { TxnCost } from "../tree/batches.ts";
import { parentOf, trimSlashes } from "../tree/key-path.ts";
import { V2_READ } from "../tree/read-tree.ts";

/** The server's limits on a transaction, less what a mark needs. */
const BATCH_LIMITS = { ...TXN_LIMITS, writes: TXN_LIMITS.writes - 1 };

export interface WriteEntriesOptions {
  /**
   * The prefix for all keys. A trailing slash is kept when writing the root itself, as a permission for
   * `/a/*` requires.
   */
  readonly root: string;
  /** The number of concurrent writes, at least 1. */
  readonly concurrency: number;
  /** Whether to write many keys per request, which needs feature level 3. Default: false. */
  readonly isBatched?: boolean;
  /** How long to retry after the last successful write. Default: 0. */
  readonly retryTimeoutMs?: number;
  /**
   * An unauthenticated client for the same servers. It is tried first, because etcd takes 70 ms to check a
   * password.
   */
  readonly guest?: Client;
  /** Joins the writes in the history. */
  readonly marks?: ImportMarks | undefined;
  readonly onWritten: (entry: Entry) => void;
}

/**
 * Writes the directories sequentially and then the keys concurrently. --total-timeout does not apply, since
 * the input may be large. If a directory expired during the import, its TTL is set again.
 *
 * @returns the highest modified index of the written keys, or 0 if there are none
 * @throws the client's error for the first failed entry, after which no new writes start
 */
export async function writeEntries(
  client: Client,
  entries: readonly Entry[],
  { root, concurrency, isBatched = false, retryTimeoutMs = 0, guest, marks, onWritten }: WriteEntriesOptions,
): Promise<number> {
  const startMs = performance.now();
  const retry = createRetrier(retryTimeoutMs);
  const above = trimSlashes(root);
  const pathOf = (key: string): string => (key === "" && above !== "" ? root : above + key);
  const parents = new Set(isBatched ? entries.map(({ key }) => dirname(above + key)) : []);
  const created = new Set<string>();
  const implicit: Entry[] = [];
  const join = async (writtenAt: number, written: readonly Entry[]): Promise<void> => {
    const sizeBytes = written.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
    if (marks?.add(writtenAt, sizeBytes) === true) await marks.flush(retry);
  };
  for (const entry of entries) {
    if (entry.value !== null) continue;
    const path = above + entry.key;
    // A new directory has no key or TTL to replace, so its subdirectories can be created by their contents.
    if (entry.ttl === null && parents.has(path) && created.has(dirname(path))) {
      created.add(path);
      implicit.push(entry);
      continue;
    }
    // The root always exists and is read-only.
    const result =
      path === "" ? null : await retry(() => writeDirectory(client, pathOf(entry.key), entry.ttl));
    if (result?.action === "set") created.add(path);
    if (result !== null) await join(result.node.modifiedIndex, []);
    onWritten(entry);
  }
  const set = guestFirstSetter(client, guest);
  let index = 0;
  const files = entries.filter(({ value }) => value !== null);
  /** Returns false if the server rejects the transaction. */
  const commit = async (batch: readonly Entry[], mark: Entry | undefined): Promise<boolean> => {
    try {
      const writes = mark === undefined ? batch : [...batch, mark];
      const committed = await retry(() => writeAtomically(client, writes, { root, idempotent: true }));
      index = Math.max(index, committed);
      if (mark === undefined) await join(committed, batch);
      return true;
    } catch (error) {
      if (!isRejection(error)) throw error;
      return mark !== undefined && commit(batch, undefined);
    }
  };
  const write = async (batch: readonly Entry[]): Promise<void> => {
    if (batch.length > 1 && (await commit(batch, marks?.inTransaction())))
      return batch.forEach((entry) => onWritten(entry));
    // Single writes have fewer limits, and otherwise report the key that is at fault.
    for (const entry of batch) {
      const { node } = await retry(() => set(pathOf(entry.key), entry.value ?? "", entry.ttl));
      index = Math.max(index, node.modifiedIndex);
      onWritten(entry);
      await join(node.modifiedIndex, [entry]);
    }
  };
  const batches = isBatched
    ? splitIntoBatches(files, costOf, BATCH_LIMITS).map(({ items }) => items)
    : files.map((file) => [file]);
  // The marks name the index of the first write.
  if (marks !== undefined) await write(batches.shift() ?? []);
  await marks?.flush(retry);
  await forEachConcurrently(batches, concurrency, write);
  await marks?.flush(retry);
  for (const entry of implicit) onWritten(entry);
  // A key written after its directory expired recreates the directory without a TTL, making it permanent.
  const lastedSeconds = (performance.now() - startMs) / 1_000 + CLOCK_SKEW_SECONDS;
  for (const { key, value, ttl } of entries) {
    if (value === null && ttl !== null && ttl <= lastedSeconds)
      await retry(() => restoreDirectoryTtl(client, pathOf(key), ttl));
  }
  return index;
}

/** JSON takes up to six bytes per UTF-16 unit, and the rest covers the root and the field names. */
function costOf({ key, value }: Entry): TxnCost {
  return { writes: 1, bytes: 8 * (key.length + (value?.length ?? 0)), recursiveDeletes: 0 };
}

/**
 * Returns a function that writes as guest where allowed. etcd logs each denial, so each directory is tried
 * only once.
 */
function guestFirstSetter(
  client: Client,
  guest: Client | undefined,
): (path: string, value: NonNullable<Entry["value"]>, ttl: number | null) => Promise<KeyResult> {
  const closed = new Set<string>();
  return async (path, value, ttl) => {
    const options = { ttl: ttl ?? undefined, idempotent: true };
    const directory = parentOf(path);
    if (guest !== undefined && !closed.has(directory)) {
      try {
        return await guest.keys.set(path, value, options);
      } catch (error) {
        // The denial may also come from a proxy that requires the password.
        if (!isRejection(error)) throw error;
        closed.add(directory);
      }
    }
    return client.keys.set(path, value, options);
  };
}

function isRejection(error: unknown): boolean {
  return (error instanceof EtcdError || error instanceof ClientError) && !isTemporary(error);
}

/** The allowance for clock skew between the member that set a TTL and the leader that expires it. */
const CLOCK_SKEW_SECONDS = 2;

async function restoreDirectoryTtl(client: Client, path: string, ttl: number): Promise<void> {
  if (path === "") return;
  try {
    // Keep an existing expiration: clients may have changed it, and `gateway to-v2` compares it.
    const { node } = await client.keys.get(path, V2_READ);
    if (node.dir && node.expiration === null) await setDirectoryTtl(client, path, ttl);
  } catch (error) {
    // The directory expired and was not recreated.
    if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
  }
}

/** Returns the `set` of a new directory, the `update` of an existing one, or null if it needed no write. */
async function writeDirectory(client: Client, path: string, ttl: number | null): Promise<KeyResult | null> {
  try {
    // unlike an update, this replaces a key
    return await client.keys.setDir(path, { ttl: ttl ?? undefined, idempotent: true });
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.NotFile)) throw error;
    return ttl !== null || (await mayHaveTtl(client, path)) ? setDirectoryTtl(client, path, ttl) : null;
  }
}

/** Reports whether a directory has a TTL. Returns true if the user lacks read permission. */
async function mayHaveTtl({ keys }: Client, path: string): Promise<boolean> {
  try {
    return (await keys.get(path, V2_READ)).node.expiration !== null;
  } catch (error) {
    if (error instanceof EtcdError && error.status === 401) return true;
    throw error;
  }
}

/**
 * Sets or removes the TTL of an existing directory. Callers must avoid no-op updates: etcd 3.5 rejects every
 * directory update with a 5xx error, and loses other writes if it replays one from a 3.4 WAL.
 */
async function setDirectoryTtl({ keys }: Client, path: string, ttl: number | null): Promise<KeyResult> {
  try {
    return await keys.updateDir(path, { ttl, idempotent: true });
  } catch (cause) {
    if (!isRejectedUpdate(cause)) throw cause;
    const hint = "if its other keys are not needed, remove the directory and retry";
    throw failure(`etcd 3.5 cannot change the TTL of the directory ${path}: ${hint}`, cause);
  }
}

function isRejectedUpdate(error: unknown): boolean {
  if (!(error instanceof EtcdError || error instanceof ClientError)) return false;
  return error.attempts.some(({ message }) => /nodePath .* Not a file/s.test(message));
}
