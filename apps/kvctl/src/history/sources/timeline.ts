// Finds the states from which a member's WAL can be replayed, and reads the committed entries after one of them.
// It writes nothing and takes no lock, so the member may be running.
//
// A snapshot from the leader, or a recovery at level 3, leaves a gap in the raft log. A replay ends there.

import { Readable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { EMPTY_CONF_STATE, type Entry, type SnapshotMeta } from "@kv/raft";
import { committedEntries } from "@kv/server/internal";
import { timeOf } from "@kv/server/internal/history";
import { BackupError, StoredState } from "@kv/server/stored";
import type { BackupHeader } from "@kv/server/stored";
import { nodeFileSystem, scanLog, WalError } from "@kv/wal";
import type { FileSystem, LogScan, LogVisitor, SnapshotPosition } from "@kv/wal";
import { readSnapshots, Snapshotter } from "@kv/wal/snap";
import { sourceName } from "../../backup/source.ts";
import { decodeBackup } from "../../data/inspect-backup.ts";
import { findMember, unreadable } from "../../data/locate.ts";
import { failure, KvctlError } from "../../errors/kvctl-error.ts";
import type { Printer } from "../../io/print.ts";
import { periodicNotes } from "../../io/progress.ts";
import { OutOfReach } from "../past.ts";

/** A snapshot, a backup, or the empty state before the first entry. */
export interface Base {
  readonly position: SnapshotPosition;
  /** Returns a new copy of the state. */
  readonly load: () => Promise<StoredState>;
}

export interface Backup extends Base {
  readonly header: BackupHeader;
}

/** A member's files. */
export interface Timeline {
  readonly walDir: string;
  readonly fileSystem: FileSystem;
  /** A raft index that the member has reported as committed and written, or 0. */
  readonly commit: number;
  /** Oldest first. The WAL may no longer continue from the oldest ones. */
  readonly bases: readonly Base[];
  /** Called with the raft index whenever a replay has advanced. */
  readonly onProgress?: (raftIndex: number) => void;
}

type Wal = Omit<Timeline, "bases">;

/** How far the leader's clock may be ahead of the member that took a backup. */
const CLOCK_SKEW_MAX_MS = 60_000;

/** The state before the first entry. */
export const EMPTY_BASE: Base = {
  position: { index: 0, term: 0 },
  load: () => Promise.resolve(emptyState()),
};

/** @throws {KvctlError} if the file is not a complete backup */
export async function openBackup(file: string, printer: Printer): Promise<Backup> {
  const { header, snapshot } = await decodeBackup(file, printer).catch((error: unknown) => {
    if (error instanceof BackupError) throw failure(`${sourceName(file)}: ${error.message}`, error);
    throw error instanceof Error && "syscall" in error ? unreadable(file, file, error) : error;
  });
  const meta = { index: header.raftIndex, term: header.raftTerm, confState: EMPTY_CONF_STATE };
  return { header, ...baseAt(meta, () => Readable.from(snapshot)) };
}

/** @throws {KvctlError} if the directory has no member, or its WAL does not continue from `backup` */
export async function openTimeline(
  dataDir: string,
  walDir: string,
  backup: Backup | null,
): Promise<Timeline> {
  const place = await findMember(dataDir, walDir);
  const snapshotter = new Snapshotter(place.snap, { fileSystem: nodeFileSystem });
  const bases: Base[] = [EMPTY_BASE];
  for await (const { snapshot } of readSnapshots(place.snap, nodeFileSystem)) {
    if (snapshot === null) continue; // the replay from an older base covers a corrupt snapshot
    const source = snapshotter.source(snapshot.meta, snapshot.data?.length ?? 0);
    bases.push(baseAt(snapshot.meta, () => source.read()));
  }
  const wal = { walDir: place.wal, fileSystem: nodeFileSystem, commit: 0 };
  if (backup !== null) {
    await checkContinues(wal, backup);
    bases.push(backup);
  }
  return { ...wal, bases: bases.toSorted((a, b) => a.position.index - b.position.index) };
}

/**
 * Passes each committed entry after `base` to `visit`, until it returns false or the WAL ends or breaks. If `visit`
 * applies the entries, pass their `state`, which can prove more of them committed.
 */
export async function readCommitted(
  wal: Wal,
  base: Base,
  visit: (entry: Entry) => boolean,
  state: StoredState | null = null,
): Promise<LogScan> {
  let isWanted = true;
  const onSettled = (entries: Iterable<Entry>): void => {
    for (const entry of entries) {
      if (isWanted) wal.onProgress?.(entry.index);
      isWanted &&= visit(entry);
    }
  };
  const log = await scan(wal, base, { onSettled, isDone: () => !isWanted });
  // Before an error, the last entries may be those of a deposed leader.
  const commit = Math.max(log.hardState.commit, log.error === null ? wal.commit : 0);
  onSettled(committedEntries({ ...log, hardState: { ...log.hardState, commit } }, state));
  if (isWanted && log.error === null && log.lastIndex < wal.commit)
    throw new OutOfReach(`the member's WAL ends before its committed entry ${wal.commit}`);
  return log;
}

/**
 * Loads the newest base whose store index is at most `etcdIndex`, and returns the store index of the next one too.
 * Only its content shows a snapshot's store index, so this tries the newest base and then bisects.
 */
export async function baseBefore(
  bases: readonly Base[],
  etcdIndex: number,
): Promise<{ found: { base: Base; state: StoredState } | null; nextStart: number | null }> {
  let candidates = bases;
  let best: Base | null = null;
  let nextStart: number | null = null;
  for (let at = bases.length - 1; candidates.length > 0; at = candidates.length >> 1) {
    const base = candidates[at]!;
    const state = await base.load().catch((error: unknown) => {
      if (error instanceof WalError && error.code === "E_NO_SNAPSHOT") return null;
      throw error;
    });
    if (state === null) candidates = candidates.toSpliced(at, 1);
    else if (state.store.index > etcdIndex)
      [candidates, nextStart] = [candidates.slice(0, at), state.store.index];
    else if (at === candidates.length - 1) return { found: { base, state }, nextStart };
    else [candidates, best] = [candidates.slice(at + 1), base];
  }
  // The state is loaded again, because two states may not fit in the heap.
  return { found: best && { base: best, state: await best.load() }, nextStart };
}

/**
 * Returns the state of an unreadable snapshot at `raftIndex`, by replaying the WAL from an older base.
 *
 * @throws {WalError} `E_NO_SNAPSHOT` if there is no such base, or the WAL is not continuous
 */
export async function rebuild(wal: Wal, older: Base | undefined, raftIndex: number): Promise<StoredState> {
  if (older !== undefined) {
    const state = await older.load();
    await readCommitted(wal, older, (entry) => {
      state.apply(entry);
      return entry.index < raftIndex;
    });
    if (state.index === raftIndex) return state;
  }
  throw new WalError(
    "E_NO_SNAPSHOT",
    `the snapshot of entry ${raftIndex} is corrupt or has just been purged`,
  );
}

/** Parses the name of a snapshot or segment. For a segment, `term` is its sequence number. */
export function positionOf(name: string): Base["position"] {
  const [term = 0, index = 0] = name.split("-").map((hex) => Number.parseInt(hex, 16));
  return { term, index };
}

async function checkContinues(wal: Wal, backup: Backup): Promise<void> {
  const { clusterId, raftIndex, raftTerm, time } = backup.header;
  const seen = { term: 0, unixMs: 0, isPast: false };
  const { metadata, error, hasSnapshotRecord } = await scan(wal, backup, {
    onEntry: (entry) => {
      if (entry.index === raftIndex) seen.term = entry.term;
      if (entry.index <= raftIndex) seen.unixMs = timeOf(entry) ?? seen.unixMs;
    },
    onSettled: () => (seen.isPast = true),
    isDone: () => seen.isPast,
  });
  if (error?.code === "E_NO_SEGMENT") throw unusableBackup("the backup is older than the WAL");
  if (metadata !== null && metadata.clusterId !== clusterId)
    throw unusableBackup(`the backup is of cluster ${clusterId}, but the WAL is of ${metadata.clusterId}`);
  // A cluster that was created again at the same addresses has the same ID, and often the same term.
  const isLater = seen.unixMs > Date.parse(time) + CLOCK_SKEW_MAX_MS;
  if (isLater || (seen.term !== raftTerm && !hasSnapshotRecord))
    throw unusableBackup(
      `the WAL does not contain the backup's last entry (${raftIndex}, of term ${raftTerm})`,
    );
}

/** Returns an `onProgress` that reports a long replay on stderr. `lastIndex` is 0 if it is unknown. */
export function replayNotes(printer: Printer, lastIndex: number = 0): (raftIndex: number) => void {
  const note = periodicNotes(printer);
  return (index) =>
    note(() => `replaying the WAL: entry ${index}${lastIndex >= index ? ` of ${lastIndex}` : ""}`);
}

function unusableBackup(problem: string): Error {
  return failure(
    `${problem}; pass another backup, or omit --data-dir and any --at or --to to use this backup's state`,
  );
}

function scan({ walDir, fileSystem }: Wal, { position }: Base, visitor: LogVisitor): Promise<LogScan> {
  return scanLog(walDir, { at: position, fileSystem, visitor }).catch((error: unknown) => {
    // A failed download has its own message.
    throw error instanceof WalError && error.cause instanceof KvctlError ? error.cause : error;
  });
}

/** Returns the base for a snapshot whose state `read` yields. */
export function baseAt(meta: SnapshotMeta, read: () => AsyncIterable<Uint8Array>): Base {
  const load = async (): Promise<StoredState> => {
    const { store } = emptyState();
    await store.recoverInSlices(read(), { pause: setImmediate });
    return new StoredState(() => 0n, { from: { store, meta } });
  };
  return { position: meta, load };
}

function emptyState(): StoredState {
  return new StoredState(() => 0n);
}
