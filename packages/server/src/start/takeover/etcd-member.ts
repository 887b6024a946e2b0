// Reads the directory of a stopped etcd 3 member without changing it. The WAL and the raft snapshot give the members
// and the v2 keys, and the database gives everything else.

import { EntryType, type Entry, type NodeId } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import type { Store } from "@kv/store";
import { scanLog, type DataDirPaths, type LogScan, type SnapshotPosition, type WalMetadata } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { BoltError } from "../../backend/bolt-reader.ts";
import { loadEtcdDatabase, readConsistentIndex, type LoadOptions } from "../../backend/database-loader.ts";
import { UnsupportedDatabaseError } from "../../backend/database-reader.ts";
import { newStore, REMOVED } from "../../cluster/cluster.ts";
import { StoredState } from "../../stored/stored-state.ts";
import { RESTORE_HINT, type EtcdReport } from "./decide.ts";
import { catchUp, isInert, isV3Write } from "./etcd-entries.ts";
import { CORRUPT_HINT, takeoverError } from "../../datadir/classify.ts";
import { countV2Data } from "../../backend/v2-conflicts.ts";

export interface ReadOptions extends Omit<LoadOptions, "v2" | "budgetBytes"> {
  /** Returns the memory for keys in a cluster of the given size. */
  readonly budgetBytes: (memberCount: number) => number;
  /** The v2 data is read only if this is true. */
  readonly enableV2: boolean | undefined;
}

/** The content of a member's directory. */
export interface EtcdMember {
  readonly report: EtcdReport;
  /** The keys, leases and accounts. They are valid only if `report.completeThrough` reaches `report.commit`. */
  readonly store: Store;
  /** What etcd's v2 store has, whether or not `store` has it too. */
  readonly v2Counts: ReturnType<typeof countV2Data>;
  readonly removedIds: readonly string[];
}

type Paths = Pick<DataDirPaths, "wal" | "snap" | "v3Database">;

/** A raft log whose committed entries have been applied to the v2 store. */
interface ReplayedLog extends LogScan {
  readonly metadata: WalMetadata;
  readonly state: StoredState;
  readonly snapshotIndex: number;
  readonly lastApplied: SnapshotPosition;
  /** The committed v3 writes that follow the database's index. */
  readonly writes: readonly Entry[];
  /** The subjects of the committed membership changes. */
  readonly changedIds: ReadonlySet<NodeId>;
}

const SLICE_WRITES = 256;

/** @throws {StartError} If the data cannot be taken over. Otherwise a `WalError` or the system error. */
export async function readEtcdMember(paths: Paths, options: ReadOptions): Promise<EtcdMember> {
  try {
    return await read(paths, options);
  } catch (error) {
    if (error instanceof BoltError)
      throw takeoverError(`the database is corrupt: ${error.message}`, CORRUPT_HINT);
    throw error instanceof UnsupportedDatabaseError ? takeoverError(error.message, error.hint) : error;
  }
}

async function read(paths: Paths, options: ReadOptions): Promise<EtcdMember> {
  const databaseIndex = await readConsistentIndex(paths.v3Database, options.fileSystem);
  const log = await replayLog(paths, databaseIndex, options, false);
  const { state, metadata, lastApplied } = log;
  const removedIds = [...(state.store.peekNode(REMOVED)?.children?.keys() ?? [])];
  const budgetBytes = options.budgetBytes(state.members.length);
  const [{ enableV2 }, v2Counts] = [options, countV2Data(state.store)];
  const v2 = enableV2 ? state.store : newStore();
  if (!enableV2) v2.skipTo(state.store.index);
  const database = await loadEtcdDatabase(paths.v3Database, { ...options, v2, budgetBytes });
  const { store, revision, keyCount, keysHash, v2KeyCount } = database;
  // etcd 3.6 can accept a second learner, which `StoredState` rejects.
  if (
    database.members.some(({ id }) => [...log.changedIds].some((one) => one === id && !state.hasKnown(one)))
  )
    throw takeoverError("the database and the WAL list different members", RESTORE_HINT);

  const uncommitted = log.open.filter(({ index }) => index > lastApplied.index);
  let lacked = uncommitted.find((entry) => !isInert(entry));
  for (const [at, entry] of log.writes.entries()) {
    if (at % SLICE_WRITES === 0) await options.pause();
    if (database.hasKeys && catchUp(store, entry, v2KeyCount > 0)) continue;
    lacked = entry;
    break;
  }
  const members = state.members.map(({ id, name, peerUrls, clientUrls }) => {
    // etcd 3.6 publishes a member's attributes only to the database.
    const stored = clientUrls.length === 0 ? database.members.find((one) => one.id === id) : undefined;
    const attributes = { name: stored?.name || name, clientUrls: stored?.clientURLs ?? clientUrls };
    return { id, peerUrls, ...attributes, isLearner: state.learners.includes(id) };
  });
  const report: EtcdReport = {
    id: metadata.nodeId,
    clusterId: metadata.clusterId,
    term: Math.max(log.hardState.term, (uncommitted.at(-1) ?? lastApplied).term),
    commit: Math.max(lastApplied.index, databaseIndex),
    termEnds: [lastApplied, ...uncommitted]
      .filter(({ index, term }, at, all) => index >= databaseIndex && all[at + 1]?.term !== term)
      .map(({ index, term }) => ({ index, term })),
    // A database precedes the raft snapshot if etcd stopped while it installed the leader's.
    completeThrough: databaseIndex < log.snapshotIndex ? 0 : (lacked?.index ?? log.lastIndex + 1) - 1,
    revision,
    keyCount,
    members,
    acceptsDrawnId: true,
    level: options.level,
    keysHash,
    v2:
      v2Counts.v2Keys + v2Counts.v2Accounts === 0
        ? "none"
        : enableV2 === undefined
          ? "undecided"
          : enableV2
            ? "merged"
            : "omitted",
  };
  return { report, store, v2Counts, removedIds };
}

async function replayLog(
  paths: Paths,
  databaseIndex: number,
  options: ReadOptions,
  isEtcd35: boolean,
): Promise<ReplayedLog> {
  const { fileSystem } = options;
  const state = new StoredState(() => 0n, { isEtcd35 });
  const snapshot = await new Snapshotter(paths.snap, { fileSystem }).load({ readOnly: true });
  if (snapshot !== null) state.restore(snapshot);
  const at: SnapshotPosition = snapshot?.meta ?? { index: 0, term: 0 };
  const [writes, changedIds] = [[] as Entry[], new Set<NodeId>()];
  let lastApplied = at;
  const apply = (entries: readonly Entry[]): void => {
    for (const entry of entries) {
      state.apply(entry);
      lastApplied = entry;
      if (entry.type === EntryType.ConfChange && entry.data)
        changedIds.add(decodeConfChange(entry.data).nodeId);
      if (entry.index > databaseIndex && isV3Write(entry)) writes.push(entry);
    }
  };
  const log = await scanLog(paths.wal, {
    at,
    fileSystem,
    visitor: { onSettled: apply, isDone: () => false },
  });
  const { metadata, error } = log;
  if (metadata === null && (await fileSystem.status(paths.wal)) === null)
    throw takeoverError(`${paths.wal} does not exist`, "use the --wal-dir with which etcd or etcdutl ran");
  if (error !== null || metadata === null || log.lostEnd !== null)
    throw takeoverError(
      `${paths.wal} has no valid WAL: ${error?.message ?? "a segment is empty"}`,
      `check --wal-dir, or ${CORRUPT_HINT}`,
    );
  apply(log.open.filter(({ index }) => index <= Math.max(log.hardState.commit, databaseIndex)));

  if (log.format !== undefined || state.clusterVersion?.startsWith("2.") === true) {
    const hint =
      "if kvd ran with --take-over-v3-data, keep that flag instead; to give up the v3 keys in member/snap/db, move that file away";
    throw takeoverError("kvd or etcd 2 has already run on this directory", hint);
  }
  if (state.members.length === 0)
    throw takeoverError(
      "this member has not finished joining",
      "start etcd on all members, and let it catch up",
    );
  if (state.revisedAt !== null && !isEtcd35) return replayLog(paths, databaseIndex, options, true);
  return { ...log, metadata, state, snapshotIndex: at.index, lastApplied, writes, changedIds };
}
