// Writes the batches of one run by compare-and-swap.
//
// Checking the changed keys is not enough: two runs that change different keys would both succeed and leave a
// mixture of their files. Every run that writes therefore also swaps a hidden version key, which it read before
// the directory. A run of several steps swaps it as it goes, with marks that join the steps in the history.

import { setTimeout } from "node:timers/promises";
import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Node, Txn } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { runMarkOf } from "@kv/server/internal/history";
import type { RunMark } from "@kv/server/internal/history";
import { homeOf } from "@kv/store/internal";
import { joinToRun } from "../dump/import-marks.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { TXN_LIMITS } from "../tree/batches.ts";
import type { Batch } from "../tree/batches.ts";
import { isHidden } from "../tree/key-path.ts";
import { moveUp } from "../tree/moved-key.ts";
import { showsHiddenKeys, VERSION_KEY, versionValue } from "../tree/version-key.ts";
import { createLeased } from "./leased-create.ts";
import { readKeys } from "./live-keys.ts";
import type { Target } from "./live-keys.ts";
import { isDirectory } from "./plan.ts";
import type { Change } from "./plan.ts";

/** Another run counts as interrupted if it writes no mark for this long. */
const OTHER_RUN = { pollMs: 100, idleMs: 1_000 };

/** Single writes get a mark after about as much as a transaction holds. Each counts at least this many bytes. */
const SINGLE_WRITE_BYTES = TXN_LIMITS.bytes / TXN_LIMITS.writes;

/** Reports whether a quota or the memory budget rejected a write. */
export function isOutOfSpace(error: unknown): boolean {
  return error instanceof EtcdError && (error.rejection === "quota" || error.rejection === "memory");
}

/** Receives a change that a run omits. Without a cause, another client has written the key. */
export type SkipListener = (change: Change, cause?: string) => void;

/** The writes of one command, across its attempts. */
export class RunWriter {
  /** Whether to omit a swap of the version key that does not fit, so that a run can free space. */
  isFull = false;
  readonly #target: Target;
  readonly #report: (changes: readonly Change[]) => void;
  readonly #onSkip: SkipListener | undefined;
  readonly #usesVersion: boolean;
  /** The version key's modified index as last read or written, or null if it does not exist. */
  #versionIndex: number | null = null;
  #storesHidden = false;
  /** Whether the version key holds a mark of this run. */
  #isMarked = false;
  /** Whether the version key, as last read, holds a mark of a run that was interrupted. */
  #followsInterrupted = false;
  /** Whether a file has been written outside a transaction since the last mark. */
  #hasSingleFiles = false;

  /** A change of one key needs no version key, and so no permission for it. */
  constructor(
    target: Target,
    usesVersion: boolean,
    report: (changes: readonly Change[]) => void,
    onSkip?: SkipListener,
  ) {
    this.#onSkip = onSkip;
    this.#target = target;
    this.#usesVersion = usesVersion;
    this.#report = report;
  }

  /** Whether the version key has a mark, which tells readers that the directory is half written. */
  get hasMark(): boolean {
    return this.#isMarked || this.#followsInterrupted;
  }

  /** Reads the version key, once no other run is writing. Call it before reading the directory. */
  async begin(): Promise<void> {
    if (!this.#usesVersion) return;
    const { signal } = this.#target;
    for (let idleMs = 0; ; idleMs += OTHER_RUN.pollMs) {
      const version = (await readKeys(this.#target, [VERSION_KEY])).get(VERSION_KEY);
      const index = version?.modifiedIndex ?? null;
      if (index !== this.#versionIndex) [this.#versionIndex, this.#isMarked, idleMs] = [index, false, 0];
      this.#storesHidden = showsHiddenKeys(version?.value);
      this.#followsInterrupted = !this.#isMarked && runMarkOf(version?.value ?? null) !== null;
      if (!this.#followsInterrupted || idleMs >= OTHER_RUN.idleMs) return;
      await setTimeout(OTHER_RUN.pollMs);
      signal?.throwIfAborted();
    }
  }

  /**
   * Writes the batches and reports each. Without batches, it writes only the version key, which creates the directory.
   * Returns false if another client interfered.
   *
   * @param isAtomic Whether one transaction holds all values. The other steps only add or remove directories.
   * @param marksOneStep Whether even a single step gets a mark.
   */
  async write(batches: readonly Batch<Change>[], isAtomic: boolean, marksOneStep = false): Promise<boolean> {
    this.#storesHidden ||= batches.some(({ items }) =>
      items.some(({ key, after }) => after !== null && isHidden(key)),
    );
    const [first] = batches;
    const isOneStep = batches.length <= 1 && isAtomic && !this.#isMarked && !marksOneStep;
    try {
      if (first === undefined) return await this.#swap(null);
      if (isOneStep || !this.#usesVersion) {
        for (const batch of batches) if (!(await this.#writeBatch(batch, null))) return false;
        return true;
      }
      return await this.#writeSteps(batches, isAtomic);
    } catch (error) {
      const isMoved = isCode(error, EtcdErrorCode.NotDirectory, EtcdErrorCode.NotFile);
      if (isConflict(error) || (isMoved && this.#onSkip !== undefined)) return false;
      throw error;
    }
  }

  async #writeSteps(batches: readonly Batch<Change>[], isAtomic: boolean): Promise<boolean> {
    // Once all values are written atomically, a later run may take over the version key.
    const mark = async (): Promise<boolean> => (await this.#swap(this.#nextMark)) || isAtomic;
    let unmarkedBytes = 0;
    if (batches[0]?.isTxn === false && !(await this.#swap(this.#nextMark))) return false;
    for (const batch of batches) {
      if (!(await this.#writeBatch(batch, this.#nextMark))) return false;
      unmarkedBytes = batch.isTxn
        ? 0
        : unmarkedBytes + batch.items.reduce((sum, item) => sum + sizeOf(item), 0);
      if (unmarkedBytes < TXN_LIMITS.bytes) continue;
      if (!(await mark())) return false;
      unmarkedBytes = 0;
    }
    if (unmarkedBytes > 0 && !(await mark())) return false;
    return (await this.#swap(null)) || isAtomic;
  }

  get #nextMark(): RunMark {
    if (!this.#isMarked) return "start";
    return this.#hasSingleFiles ? "files" : "step";
  }

  async #writeBatch({ items, isTxn }: Batch<Change>, mark: RunMark | null): Promise<boolean> {
    if (!isTxn) {
      this.#hasSingleFiles ||= !items.every(isDirectory);
      for (const change of items) if (await this.#writeOne(change)) this.#report([change]);
      return true;
    }
    const isWritten = await this.#commit(items, mark, this.#usesVersion).catch((error: unknown) => {
      if (this.isFull && this.#usesVersion && isOutOfSpace(error)) return this.#commit(items, mark, false);
      throw error;
    });
    if (isWritten) this.#report(items);
    const rest = isWritten ? items : await this.#skipConflicts(items);
    if (rest.length === items.length) return isWritten;
    return rest.length === 0 || this.#writeBatch({ items: rest, isTxn }, mark);
  }

  async #writeOne(change: Change): Promise<boolean> {
    try {
      return await writeOne(this.#target, change);
    } catch (error) {
      if (change.after?.lease !== undefined && isCode(error, EtcdErrorCode.LimitExceeded))
        return this.#createLeased(change);
      if (!isConflict(error) || (await this.#skipConflicts([change])).length > 0) throw error;
      return false;
    }
  }

  /** The history does not show that a v3 write was conditional, so a mark joins it to the run by its index. */
  async #createLeased(change: Change): Promise<boolean> {
    const result = await createLeased(this.#target, change);
    if (result === "exists") this.#onSkip?.(change);
    else if (result === "impossible") this.#onSkip?.(change, "it is too large to be written with its lease");
    else if (this.#isMarked) await joinToRun(this.#target, result);
    return typeof result === "number";
  }

  /**
   * Returns the changes without the files that another client has written. Comparing the whole directory again would
   * take so long that a busy client could interfere with every attempt.
   */
  async #skipConflicts(changes: Change[]): Promise<Change[]> {
    const onSkip = this.#onSkip;
    if (onSkip === undefined) return changes;
    const files = changes.filter((change) => !isDirectory(change) && change.isReplaced !== true);
    const nodes = await readKeys(this.#target, [
      ...files.map(({ key }) => key),
      ...(this.#usesVersion ? [VERSION_KEY] : []),
    ]);
    if ((nodes.get(VERSION_KEY)?.modifiedIndex ?? null) !== this.#versionIndex) return changes;
    const written = files.filter(({ key, before }) => {
      const node = nodes.get(key);
      // The key may only have moved, which the next attempt finds out.
      if (node === undefined ? key !== homeOf(key) : node.dir) return false;
      return node?.modifiedIndex !== before?.modifiedIndex;
    });
    for (const change of written) onSkip(change);
    return changes.filter((change) => !written.includes(change));
  }

  async #commit(changes: readonly Change[], mark: RunMark | null, swapsVersion: boolean): Promise<boolean> {
    const { client, signal, root } = this.#target;
    const key = root + VERSION_KEY;
    const txn = client.txn();
    for (const change of changes) addTo(txn, root, change);
    if (this.#usesVersion)
      txn.check(
        this.#versionIndex === null ? { key, exists: false } : { key, modifiedIndex: this.#versionIndex },
      );
    if (swapsVersion) txn.set(key, versionValue(mark, this.#storesHidden));
    const result = await txn.commit({ signal });
    if (result.ok && swapsVersion) this.#swapped(result.writes.at(-1)?.modifiedIndex ?? null, mark);
    return result.ok;
  }

  /** Writes only the version key. Returns false if another run has written it. */
  async #swap(mark: RunMark | null): Promise<boolean> {
    const { client, signal, root } = this.#target;
    const condition = this.#versionIndex === null ? { prevExist: false } : { prevIndex: this.#versionIndex };
    try {
      const value = versionValue(mark, this.#storesHidden);
      const { node } = await client.keys.set(root + VERSION_KEY, value, { ...condition, ttl: null, signal });
      this.#swapped(node.modifiedIndex, mark);
      return true;
    } catch (error) {
      if (isConflict(error)) return false;
      if (this.isFull && isOutOfSpace(error)) return true;
      throw error;
    }
  }

  #swapped(index: number | null, mark: RunMark | null): void {
    this.#versionIndex = index;
    this.#isMarked = mark !== null;
    this.#hasSingleFiles = false;
  }
}

function isConflict(error: unknown): boolean {
  const { CompareFailed, KeyExists, KeyNotFound } = EtcdErrorCode;
  return isCode(error, CompareFailed, KeyExists, KeyNotFound);
}

function sizeOf({ before, after }: Change): number {
  return SINGLE_WRITE_BYTES + (before?.value?.length ?? 0) + (after?.value?.length ?? 0);
}

function pathOf(root: string, key: string, before: Node | null): string {
  return before?.key ?? root + key;
}

function addTo(txn: Txn, root: string, { key, before, after, isReplaced, move }: Change): void {
  const path = pathOf(root, key, before);
  txn.check(before ?? { key: path, exists: false });
  // Only a recursive delete may precede a write below the same key. The check ensures that it is a file.
  if (after === null || move === "down") txn.delete(path, { recursive: isReplaced });
  const expiry = { lease: after?.lease, ttl: after?.ttl ?? undefined };
  if (after !== null) txn.set(move === "down" ? root + key : path, after.value ?? "", expiry);
}

/** Writes through /v2. Returns false if a directory was kept because it has hidden or new keys. */
async function writeOne(target: Target, { key, before, after, isReplaced, move }: Change): Promise<boolean> {
  const { client, signal, root } = target;
  const path = pathOf(root, key, before);
  if (move === "up") {
    const [file] = await client.keys.getMany([path], { stale: false, signal });
    return (await moveUp(target, file, root + key)) !== null;
  }
  if (move === "down") throw failure(`${onOneLine(path)} is too large to move to ${onOneLine(root + key)}`);
  if (after !== null) {
    const condition = before === null ? { prevExist: false } : { prevIndex: before.modifiedIndex };
    const options = {
      ...condition,
      dir: after.value === null || undefined,
      ttl: after.ttl,
      lease: after.lease,
      signal,
    };
    await client.keys.set(path, after.value ?? "", options);
    return true;
  }
  try {
    const condition = before?.dir === true ? { dir: true } : { prevIndex: before?.modifiedIndex };
    await client.keys.delete(path, { ...condition, signal });
    return true;
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.DirectoryNotEmpty)) throw error;
    if (isReplaced === true)
      throw failure(`cannot replace ${onOneLine(path)}, which has hidden or new keys`, error);
    return false;
  }
}
