// Collects the changes from which `undo` or its user chooses. It passes over only writes that changed nothing and the
// ordinary life of expiring keys.

import { isQueueItem } from "@kv/server/internal/history";
import { isV3Contender } from "@kv/shared/contender-keys";
import { isWithin, parentOf, parentsOf } from "../../tree/key-path.ts";
import { CandidateReader, effectsOf, verbOf } from "./candidate.ts";
import type { Candidate } from "./candidate.ts";
import type { Collector } from "../sources/from-cluster.ts";
import { isRoutine, isSameVersion } from "../net-changes.ts";
import type { Revision } from "../past.ts";

/** Bounds the memory for a history from a member's files. */
const CHANGES_MAX = 200_000;

/** Each lease can cost a request. Of the deletions that cannot be the last change, only the largest are checked. */
const OLDER_LEASES_MAX = 1_000;

/** A heartbeat may be a transaction of this many keys. */
export const REPEATED_KEYS_MAX = 4;

/** Keys that were written this often count as heartbeats. */
const HEARTBEAT_WRITES = 5;

/** A deletion stays in the list even among many bulk writes. */
const WEIGHTS = { created: 0.1, changed: 1, deleted: 10 };

/** What a change adds to `sizeBytes` besides its values. */
const CHANGE_BYTES = 256;

/** A client removes a lock's directory within 5 s of its key. The history's times have a coarse resolution. */
const CLEAN_UP_MS = 10_000;

/** A change, which also stands for the earlier writes of the same keys. */
export interface RecentChange extends Candidate {
  /** The number of keys, or infinity if it is unknown. */
  readonly size: number;
  /** Like `size`, but by how much the change has destroyed. */
  readonly weight: number;
  readonly writeCount: number;
  /** The index of the previous write of the same keys, or 0. */
  readonly previousIndex: number;
  /** Set if the change only deleted keys of this lease. Unless the lease is alive, that was its revocation. */
  readonly lease: string | undefined;
}

export interface RecentOptions {
  readonly root: string;
  readonly hasMoves: boolean;
  /** The directories that have a TTL now. */
  readonly expiring?: ReadonlySet<string>;
  readonly liveLeasesOf: (ids: ReadonlySet<string>) => Promise<ReadonlySet<string>>;
  readonly shortfallOf: (recent: RecentChanges) => string | null;
}

/** Visits a history, and keeps its changes. */
export class RecentChanges implements Collector {
  readonly wantsUnnamed = true;
  readonly reader: CandidateReader;
  /** Newest first. `finish` sets them. */
  changes: readonly RecentChange[] = [];
  /** The index after which no change is missing. */
  start = 0;
  /** The first known time after `start`. */
  startMs: number | null = null;
  /** The approximate size of the history. */
  sizeBytes = 0;
  /** The index of the last change that was passed over. */
  passedIndex = 0;
  /** The directory of the last run that covered the whole root. */
  runDirectory: string | undefined;
  readonly #options: RecentOptions;
  readonly #groups = new Map<string | number, RecentChange>();
  /** The removals of empty directories whose last key may have been deleted just before the history starts. */
  readonly #earlyRemovals = new Set<Revision>();

  constructor(options: RecentOptions) {
    this.#options = options;
    this.reader = new CandidateReader(options.root, options.hasMoves);
  }

  /** The last change, unless a gap may hide a later one. */
  get last(): RecentChange | undefined {
    const [last] = this.changes;
    return last !== undefined && last.revision.index > this.start ? last : undefined;
  }

  readonly onStart = (index: number): void => {
    [this.start, this.startMs] = [index, null];
  };

  readonly onRevision = (revision: Revision, unixMs: number | null): void => {
    const { index, runDirectory, hiddenCount } = revision;
    this.startMs ??= unixMs;
    for (const { before, after } of revision.changes)
      this.sizeBytes += CHANGE_BYTES + (before?.value?.length ?? 0) + (after?.value?.length ?? 0);
    if (runDirectory !== undefined && isWithin(this.#options.root, runDirectory))
      this.runDirectory = runDirectory;
    const candidate = this.reader.read(revision, unixMs);
    const { changes, lacking } = candidate;
    const effects = effectsOf(candidate);
    const size = lacking === undefined ? effects.length + hiddenCount : Infinity;
    if (size === 0) return;
    const verdict = countsAsChange(candidate);
    if (verdict === false) {
      this.passedIndex = index;
      // A client that deletes its key and registers it again has made no mistake.
      const deletion = `-${effects[0]?.[0]}`;
      if (this.#groups.get(deletion)?.lease !== undefined) this.#groups.delete(deletion);
      return;
    }
    if (this.#isEarlyRemoval(revision, unixMs)) this.#earlyRemovals.add(revision);
    const group =
      size > REPEATED_KEYS_MAX || runDirectory !== undefined
        ? index
        : effects.map(([key, { after }]) => (after === null ? "-" : "+") + nameInGroup(key)).join("");
    const weight = effects.reduce((sum, [, change]) => sum + WEIGHTS[verbOf(change)], size - effects.length);
    const previous = this.#groups.get(group);
    const [writeCount, previousIndex] = [(previous?.writeCount ?? 0) + 1, previous?.revision.index ?? 0];
    const lease = verdict === true ? undefined : verdict.ifAlive;
    // A revocation must not displace the deletion of a permanent key.
    const slot = lease !== undefined && writeCount > 1 ? index : group;
    this.#groups.delete(slot);
    this.#groups.set(slot, {
      revision,
      unixMs,
      changes,
      lacking,
      size,
      weight,
      writeCount,
      previousIndex,
      lease,
    });
    if (this.#groups.size > CHANGES_MAX) this.#dropOlderHalf();
  };

  readonly finish = async (): Promise<void> => {
    const all = [...this.#groups.values()].toReversed();
    const outside = all.filter((change) => !this.#isInExpiringDirectory(change) && !this.#isCleanUp(change));
    const at = outside.findIndex(({ lease }) => lease === undefined);
    const latest = at === -1 ? outside : outside.slice(0, at);
    const older = outside.slice(latest.length).filter(({ lease }) => lease !== undefined);
    const checked = [...latest, ...older.toSorted((a, b) => b.size - a.size).slice(0, OLDER_LEASES_MAX)];
    const alive = await this.#options.liveLeasesOf(new Set(checked.flatMap(({ lease }) => lease ?? [])));
    this.changes = outside.filter(({ lease }) => lease === undefined || alive.has(lease));
    if (all[0] !== this.changes[0]) this.passedIndex = Math.max(this.passedIndex, all[0]!.revision.index);
  };

  readonly shortfall = (): string | null => this.#options.shortfallOf(this);

  /** Large changes stay in the list, like those before a gap. */
  #dropOlderHalf(): void {
    const older = [...this.#groups].slice(0, CHANGES_MAX / 2);
    this.start = Math.max(this.start, older.at(-1)![1].revision.index);
    for (const [group] of older.toSorted(([, a], [, b]) => b.weight - a.weight).slice(CHANGES_MAX / 100))
      this.#groups.delete(group);
  }

  #isEarlyRemoval({ changes, hiddenCount }: Revision, unixMs: number | null): boolean {
    const removal = changes.length === 1 && hiddenCount === 0 ? changes[0]?.removal : undefined;
    if (removal?.contents?.size !== 0 || removal.createdIndex > this.start) return false;
    return unixMs === null || unixMs - (this.startMs ?? unixMs) <= CLEAN_UP_MS;
  }

  /** If clients remove the directories of their locks, the start of the history usually cuts through a release. */
  #isCleanUp({ revision }: Candidate): boolean {
    return this.reader.hasCleanUps && this.#earlyRemovals.has(revision);
  }

  #isInExpiringDirectory({ changes, revision }: Candidate): boolean {
    const { expiring } = this.#options;
    for (const key of changes.keys()) {
      const isExpiring = expiring !== undefined && parentsOf(key).some((path) => expiring.has(path));
      if (!isExpiring && !this.reader.hasExpiredSince(key, revision.index)) return false;
    }
    return changes.size > 0 && revision.hiddenCount === 0;
  }
}

export function isHeartbeat({ writeCount }: RecentChange): boolean {
  return writeCount >= HEARTBEAT_WRITES;
}

/**
 * Returns false for the ordinary life of expiring keys. A resignation from a v3 election counts while its lease is
 * alive. A user other than root needs the v3 API to check another user's lease, which otherwise counts as ended.
 */
export function countsAsChange({
  revision,
  changes,
  lacking,
}: Candidate): boolean | { readonly ifAlive: string } {
  if (lacking !== undefined || revision.runDirectory !== undefined) return true;
  if (revision.changes[0]?.action === "expire") return false;
  if (revision.hiddenCount > 0) return true;
  // A client deletes its own keys: those of one lease, or one key with a TTL.
  const owners = new Set<string>();
  let lease: string | undefined;
  for (const [key, change] of changes) {
    const { before, after } = change;
    if (isSameVersion(before, after) || isRoutine(change)) continue;
    if (before?.expires !== true || after !== null) return true;
    if (before.value === null || before.isOwned === undefined) continue; // in a directory with a TTL
    owners.add(before.lease ?? key);
    // A candidate of a v3 election looks like a service that is registered under its lease's ID.
    if (!before.isOwned || (before.value !== "" && isV3Contender({ ...before, key }))) ({ lease } = before);
  }
  return owners.size > 1 || (lease !== undefined && { ifAlive: lease });
}

/** The items and claims of a queue count as one key. */
function nameInGroup(key: string): string {
  return isQueueItem(key.replace("/claims/", "/items/")) ? `${parentOf(key)}/` : key;
}
