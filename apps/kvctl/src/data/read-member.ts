// Loads a member's state from disk as a server does on startup. It writes nothing and takes no lock, so a
// server may be running on the directory.

import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Entry } from "@kv/raft";
import { entriesAppliedAtStart } from "@kv/server/internal";
import { StoredState } from "@kv/server/stored";
import { isNewerKvdRequired } from "@kv/server/internal/stored";
import { BoltError, readV3Database, type V3Database } from "@kv/server/internal/backend";
import { nodeFileSystem, scanLog, WalError } from "@kv/wal";
import type { LogScan } from "@kv/wal";
import { readSnapshots } from "@kv/wal/snap";
import { DataError } from "./data-error.ts";
import { UpgradeCheck } from "./upgrade-check.ts";
import { unreadable } from "./locate.ts";
import type { MemberPaths } from "./locate.ts";

/** A snapshot file. */
export interface FoundSnapshot {
  readonly file: string;
  readonly sizeBytes: number;
  /** The snapshot's index, or 0 if the file is corrupt. */
  readonly index: number;
  readonly term: number;
  /** Why the file is corrupt, or null if it is valid. */
  readonly problem: string | null;
  readonly isOwn: boolean;
}

/** Everything that was read from a data directory. */
export interface MemberData {
  readonly place: MemberPaths;
  /** Newest first. */
  readonly snapshots: readonly FoundSnapshot[];
  /** The snapshot that a server would start from, or null. */
  readonly base: FoundSnapshot | null;
  readonly log: LogScan;
  /** The state after applying all entries that are known to be committed. */
  readonly state: StoredState;
  /** The error that stopped entries from being applied, or null. */
  readonly stateProblem: string | null;
  /** Null if etcd 3 has not used the directory. */
  readonly v3: V3Database | null;
  readonly v3Problem: string | null;
  /** Null if etcd 3 has not used the directory. */
  readonly upgrade: UpgradeCheck | null;
}

/** A running server can fail a read by writing or purging files, but rarely twice in a row. */
const ATTEMPTS_MAX = 3;
const BEGINNING = { index: 0, term: 0 };

/**
 * Reads a member, applying entries up to index `until` (default: all committed entries) if its files reach
 * back that far. `isEtcd35` predicts whether `state.revisedAt` will be set; a wrong prediction costs a second
 * pass.
 *
 * @throws {DataError} if a file cannot be read
 */
export async function readMember(
  place: MemberPaths,
  until: number = Infinity,
  { isEtcd35 }: { readonly isEtcd35: boolean } = { isEtcd35: false },
): Promise<MemberData> {
  for (let attempt = 1; ; attempt++) {
    const before = filesOf(place);
    const isLast = (): boolean => attempt === ATTEMPTS_MAX || filesOf(place) === before;
    try {
      let data = await readOnce(place, until, { isEtcd35 });
      const isRevised = data.state.revisedAt !== null;
      if (isRevised !== isEtcd35) data = await readOnce(place, until, { isEtcd35: isRevised });
      if (data.log.error === null || isLast()) return data;
    } catch (error) {
      if (!(error instanceof WalError)) throw error;
      if (error.code === "E_LAYOUT") throw new DataError("unreadable", place.directory, error.message, error);
      if (isLast()) throw asUnreadable(place, error);
    }
  }
}

/** Returns the names and sizes of the files, to detect changes by a running server. */
function filesOf({ wal, snap }: MemberPaths): string {
  return [wal, snap]
    .flatMap((directory) =>
      existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : [],
    )
    .map((file) => `${file} ${statSync(file, { throwIfNoEntry: false })?.size}`)
    .toSorted()
    .join("\n");
}

async function readOnce(
  place: MemberPaths,
  until: number,
  release: { readonly isEtcd35: boolean },
): Promise<MemberData> {
  const state = new StoredState(() => BigInt(Date.now()) * 1_000_000n, release);
  const upgrade = existsSync(place.v3Database) ? new UpgradeCheck() : null;
  let stateProblem: string | null = null;
  const attempt = (what: string, action: () => void): void => {
    if (stateProblem !== null) return;
    try {
      action();
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      // This is not corruption: advice to cut, restore or replace the member would destroy good data.
      if (isNewerKvdRequired(error)) throw new DataError("unreadable", place.directory, error.message, error);
      stateProblem = `${what} cannot be applied: ${error.message}`;
    }
  };

  const snapshots: FoundSnapshot[] = [];
  let base: FoundSnapshot | null = null;
  for await (const { name, sizeBytes, snapshot, reason, isOwn } of readSnapshots(
    place.snap,
    nodeFileSystem,
  )) {
    const { index, term } = snapshot?.meta ?? BEGINNING;
    const found = { file: name, sizeBytes, index, term, problem: reason, isOwn };
    snapshots.push(found);
    if (snapshot === null || base !== null || index > until) continue;
    base = found;
    attempt(`the snapshot ${name}`, () => state.restore(snapshot));
    upgrade?.noteSnapshot(state.store);
  }

  // Read the database after the snapshots and before the WAL, so that a running server's index lies between
  // the two.
  const v3 = v3Of(place);

  const apply = (entry: Entry): void => {
    if (entry.index <= until) attempt(`entry ${entry.index}`, () => state.apply(entry));
  };
  const onSettled = (entries: readonly Entry[]): void => {
    for (const entry of entries) {
      apply(entry);
      upgrade?.noteEntry(entry);
    }
  };
  const visitor = { onSettled };
  const log = await scanLog(place.wal, { at: base ?? BEGINNING, fileSystem: nodeFileSystem, visitor });
  for (const entry of log.open) upgrade?.noteEntry(entry);
  for (const entry of entriesAppliedAtStart(log, state)) apply(entry);
  return { place, snapshots, base, log, state, stateProblem, upgrade, ...v3 };
}

function v3Of({ directory, v3Database }: MemberPaths): Pick<MemberData, "v3" | "v3Problem"> {
  if (!existsSync(v3Database)) return { v3: null, v3Problem: null };
  try {
    return { v3: readV3Database(v3Database), v3Problem: null };
  } catch (error) {
    if (error instanceof BoltError) return { v3: null, v3Problem: error.message };
    throw unreadable(directory, v3Database, error);
  }
}

/** Converts a WAL error to a DataError, using the system error at the end of the cause chain. */
function asUnreadable({ directory, wal }: MemberPaths, error: WalError): DataError {
  let cause: unknown = error;
  while (cause instanceof Error && cause.cause !== undefined) cause = cause.cause;
  const path = cause instanceof Error && "path" in cause ? String(cause.path) : wal;
  return unreadable(directory, path, cause);
}
