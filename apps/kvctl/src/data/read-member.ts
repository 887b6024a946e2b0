// One member's data as its files have them, read the way a server reads them at its start, but changing nothing and
// taking no lock: a server may run on them.

import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { EntryType } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { StoredState } from "@kv/server/stored";
import { nodeFileSystem, scanLog, WalError } from "@kv/wal";
import type { LogScan } from "@kv/wal";
import { readSnapshots } from "@kv/wal/snap";
import { BoltError } from "./bolt.ts";
import type { DataError } from "./data-error.ts";
import { UpgradeCheck } from "./upgrade-check.ts";
import { unreadable } from "./place.ts";
import type { MemberPlace } from "./place.ts";
import { readV3Database } from "./v3-database.ts";
import type { V3Database } from "./v3-database.ts";

/** A snapshot file. */
export interface FoundSnapshot {
  readonly file: string;
  readonly sizeBytes: number;
  /** Of the snapshot; 0 when it is damaged. */
  readonly index: number;
  readonly term: number;
  /** Null when it is whole. */
  readonly problem: string | null;
  readonly isOwn: boolean;
}

/** All that was read. */
export interface MemberData {
  readonly place: MemberPlace;
  /** Newest first. */
  readonly snapshots: readonly FoundSnapshot[];
  /** What a server would start from; null without one. */
  readonly base: FoundSnapshot | null;
  readonly log: LogScan;
  /** With everything applied that is known to be committed. */
  readonly state: StoredState;
  /** What stopped the state from going further although the log does; null when nothing did. */
  readonly stateProblem: string | null;
  /** Null when etcd 3 has not used the directory. */
  readonly v3: V3Database | null;
  readonly v3Problem: string | null;
  /** Null when etcd 3 has not used the directory. */
  readonly upgrade: UpgradeCheck | null;
}

/** A server that removes or writes files while they are read makes a read fail, but hardly twice. */
const ATTEMPTS_MAX = 3;
const BEGINNING = { index: 0, term: 0 };

/**
 * `until`: the state is that of this entry, if the files go back so far; default: the last one that is committed.
 * `isEtcd35`: whether `state.revisedAt` is expected to be set; where that is wrong, all is read twice.
 *
 * @throws {DataError} when a file cannot be read
 */
export async function readMember(
  place: MemberPlace,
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
      if (isLast()) throw asUnreadable(place, error);
    }
  }
}

/** Names and sizes: what a server changes while it runs. */
function filesOf({ wal, snap }: MemberPlace): string {
  return [wal, snap]
    .flatMap((directory) =>
      existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : [],
    )
    .map((file) => `${file} ${statSync(file, { throwIfNoEntry: false })?.size}`)
    .toSorted()
    .join("\n");
}

async function readOnce(
  place: MemberPlace,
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

  // Between the two: a server that runs is at no earlier place in the log, and at none before its snapshot.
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
  const self = log.metadata?.nodeId;
  let isFounding = state.index === 0;
  let hasOpenChange = false;
  for (const entry of log.open) {
    const isCommitted = entry.index <= log.hardState.commit;
    upgrade?.noteEntry(entry);
    // The first members are agreed on before there is a log.
    isFounding &&= entry.type === EntryType.ConfChange;
    // Who is alone agrees with himself: at the next start all of the log is committed.
    const isAlone = state.voters.length === 1 && state.voters[0] === self;
    // A backup can only become a cluster of its own. That keeps writes, which may have been acknowledged, up to such a change.
    hasOpenChange ||= !isCommitted && entry.type === EntryType.ConfChange;
    const isBackup = !hasOpenChange && self !== undefined && !state.hasKnown(self);
    if (isFounding || isAlone || isBackup || isCommitted) apply(entry);
  }
  return { place, snapshots, base, log, state, stateProblem, upgrade, ...v3 };
}

function v3Of({ directory, v3Database }: MemberPlace): Pick<MemberData, "v3" | "v3Problem"> {
  if (!existsSync(v3Database)) return { v3: null, v3Problem: null };
  try {
    return { v3: readV3Database(v3Database), v3Problem: null };
  } catch (error) {
    if (error instanceof BoltError) return { v3: null, v3Problem: error.message };
    throw unreadable(directory, v3Database, error);
  }
}

/** In the words of the system, which stand at the end of the chain. */
function asUnreadable({ directory, wal }: MemberPlace, error: WalError): DataError {
  let cause: unknown = error;
  while (cause instanceof Error && cause.cause !== undefined) cause = cause.cause;
  const path = cause instanceof Error && "path" in cause ? String(cause.path) : wal;
  return unreadable(directory, path, cause);
}
