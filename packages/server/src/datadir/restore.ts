// Restores a backup into an empty data directory, as one member of a new cluster.
//
// The directory gets a snapshot whose membership is that of the new cluster, so the member starts like any
// restarted one. The members of a larger cluster are restored separately and must end up with identical state.
// Their IDs therefore derive from every input, and members that were restored differently reject each other.
// For the same reason, their index floor is left to the first leader: see replication/recovery/floor-agreement.ts.

import { randomInt } from "node:crypto";
import { join } from "node:path";
import { warningsOnly } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { StoreDataError } from "@kv/store";
import { nodeFileSystem, pathsOf, seedDataDir, type FileSystem } from "@kv/wal";
import { checkDataDirEmpty } from "@kv/wal/internal";
import type { Member } from "../api/server-api.ts";
import { systemClock, type Clock } from "../runtime/clock.ts";
import { newStore } from "../cluster/cluster.ts";
import { TOKEN_KEY_PATH } from "../entries/auth-paths.ts";
import { BASE_LEVEL, levelInfo, MAX_FEATURE_LEVEL, selectedLevel } from "../config/feature-level.ts";
import { UPGRADE_COMMAND } from "../errors/upgrade-advice.ts";
import { clusterId, memberId, newMember } from "../cluster/member.ts";
import { NO_PEER_URLS } from "../config/config.ts";
import { compareBytewise, parseInitialCluster, UrlError } from "../cluster/urls.ts";
import { AGREEMENT_PATH } from "../replication/recovery/floor-agreement.ts";
import {
  INDEX_BUMP,
  indexFloorAt,
  keepShortScale,
  recoveredIndex,
} from "../replication/recovery/index-floor.ts";
import { startEpoch } from "../replication/recovery/recovery-epoch.ts";
import {
  BackupDecoder,
  BackupError,
  NO_TIME,
  type BackupHeader,
  type LoadedBackup,
} from "../maintenance/backup-format.ts";
import { LAST_BACKUP_PATH } from "../maintenance/backups.ts";
import { buildFirstSnapshot, firstConfState } from "./first-snapshot.ts";
import type { Markers } from "./markers.ts";
import { removeDurably } from "./state-file.ts";

/** Options for {@link restoreBackup}. All members of a cluster need the same ones, except for paths and `name`. */
export interface RestoreOptions {
  readonly dataDir: string;
  /** Default: `<dataDir>/member/wal`. */
  readonly walDir?: string | undefined;
  /** This member's name in `initialCluster`. */
  readonly name?: string | undefined;
  /** The new cluster's members, as `name=url,name=url`. Default: one member with a placeholder peer URL. */
  readonly initialCluster?: string | undefined;
  /** Distinguishes clusters that are restored from the same backup with the same peer URLs. */
  readonly initialClusterToken?: string | undefined;
  /**
   * Added to the store index, so that no index of a lost write is used again. Default: 1,000,000,000 at level 0.
   * At level 3, the default is a floor from the wall clock, with a warning on stderr if the clock is behind.
   */
  readonly bumpIndex?: number | undefined;
  /** 0 lowers the feature level to etcd's. By default, and with 1 to 3, a backup above level 0 runs at level 3. */
  readonly level?: number | undefined;
}

/** Describes a finished restore. */
export interface RestoreSummary {
  readonly backup: BackupHeader;
  readonly memberId: NodeId;
  readonly clusterId: NodeId;
  readonly level: number;
  /** The store index that the member starts with. Several members raise it to their floor once they run. */
  readonly index: number;
  /** Whether authentication was enabled at the time of the backup, and so is now. */
  readonly isAuthEnabled: boolean;
}

/** The environment of a restore, which the simulator replaces. */
export interface RestoreDeps {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  /** Returns a random integer in [0, n). */
  readonly random: (n: number) => number;
  /** If set, the directory is one of etcd 3 and need not be empty. See `Seed`. */
  readonly mayReplace?: () => Promise<boolean>;
  /** Replaces the options `name` and `initialCluster`. All members must list the same members in the same order. */
  readonly membership?: Membership | undefined;
}

/** The members of a restored cluster. Their names may be empty, because each member publishes its own at startup. */
export interface Membership {
  readonly members: readonly Pick<Member, "name" | "peerUrls">[];
  /** The element of `members` whose directory is written. */
  readonly own: Pick<Member, "name" | "peerUrls">;
}

const SYSTEM: RestoreDeps = { fileSystem: nodeFileSystem, clock: systemClock, random: randomInt };

/** Leaves most of the safe integer range for later writes and restores. */
const INDEX_BUMP_MAX = 10 ** 15;
const INDEX_MAX = 8 * INDEX_BUMP_MAX;

const NANOS_PER_MS = 1_000_000n;

/**
 * Verifies a backup and writes a data directory from it. The keys are held in memory, as in a running member.
 * Nothing is written before the whole backup has been verified.
 *
 * @throws {BackupError} If the backup or an option is invalid.
 * @throws {WalError} `E_EXISTS` if the directory contains data, `E_LOCKED`, or a write error.
 */
export function restoreBackup(
  backup: AsyncIterable<Uint8Array>,
  options: RestoreOptions,
): Promise<RestoreSummary> {
  return restoreWith(backup, options, SYSTEM);
}

/** Runs {@link restoreBackup} in a given environment. */
export function restoreWith(
  backup: AsyncIterable<Uint8Array>,
  options: RestoreOptions,
  deps: RestoreDeps,
): Promise<RestoreSummary> {
  return restoreState((pause) => loadBackup(backup, pause), options, deps);
}

/** Like {@link restoreBackup}, for any format. It calls `load` after it has checked the options and the directory. */
export async function restoreState(
  load: (pause: () => Promise<void>) => Promise<LoadedBackup>,
  options: RestoreOptions,
  { fileSystem, clock, random, mayReplace, membership }: RestoreDeps = SYSTEM,
): Promise<RestoreSummary> {
  const pause = (): Promise<void> => new Promise((resolve) => clock.defer(resolve));
  const { dataDir, walDir = "", bumpIndex = INDEX_BUMP, initialClusterToken = "" } = options;
  if (!Number.isInteger(bumpIndex) || bumpIndex < 0 || bumpIndex > INDEX_BUMP_MAX)
    throw invalidOption(`the index bump must be between 0 and ${INDEX_BUMP_MAX}`);
  const planned = membership ?? plannedMembers(options);
  if (mayReplace === undefined) await checkDataDirEmpty({ dataDir, walDir }, fileSystem);

  const { store, header, sha256, keepsLeases } = await load(pause);
  // etcd's own data has no level yet. Every member that is restored from it gets the same default.
  const maxLevel = header.time === NO_TIME ? BASE_LEVEL : header.level;
  const { level: setting = maxLevel } = options;
  if (header.level > MAX_FEATURE_LEVEL)
    throw new BackupError("E_FORMAT", "the backup requires a newer kvctl");
  if (!Number.isInteger(setting) || setting < 0 || setting > MAX_FEATURE_LEVEL)
    throw invalidOption("the level must be 0, 3 or 4");
  if (setting > 0 && maxLevel === 0) throw invalidOption("a backup of level 0 restores only at level 0");
  if (selectedLevel(setting) > selectedLevel(maxLevel))
    throw invalidOption(`the backup restores at most at level ${BASE_LEVEL}: then run ${UPGRADE_COMMAND}`);
  // Level 1 or 2 of a backup rises at the first start, so that every release restores the same state with the same IDs.
  const level = Math.min(selectedLevel(setting), maxLevel);
  if (keepsLeases && level === 0) throw invalidOption(`a snapshot of etcd 3 requires level ${BASE_LEVEL}`);

  const hasFloor = level > 0 && options.bumpIndex === undefined;
  const isSingle = planned.members.length === 1;
  const isShortScale = keepShortScale(store);
  const inputs = [
    sha256,
    hasFloor ? "floor" : bumpIndex,
    level,
    initialClusterToken,
    planned.members.map(({ name, peerUrls }) => [name, peerUrls]),
    // A backup of kv 1.2 has the signing key. Its kvctl keeps that key, and so restores another state.
    ...(store.peekNode(TOKEN_KEY_PATH) === null ? [] : [TOKEN_KEY_PATH]),
    ...(isShortScale ? ["short scale"] : []), // which kvctl 1.2 ignores
    // A snapshot that etcd wrote has no time. kvctl 1.3.0 restores it without the record of the takeover.
    ...(header.time === NO_TIME ? ["takeover"] : []),
  ];
  const token = isSingle ? `${clock.unixMs()}-${random(2 ** 47)}` : JSON.stringify(inputs);
  const members = planned.members.map(({ name, peerUrls }) => ({
    ...newMember(memberId(peerUrls, token, null), peerUrls, name),
    isLearner: false,
  }));

  // Members that are restored separately have no common time except that of the backup.
  const nowMs = isSingle ? Math.floor(clock.unixMs()) : Date.parse(header.time);
  buildFirstSnapshot(store, {
    cluster: { members, removedIds: [], level },
    leases: keepsLeases ? "restart" : BigInt(nowMs) * NANOS_PER_MS,
    tokenKey: "drop",
    records: { [LAST_BACKUP_PATH]: header.time },
    index() {
      const bumped = header.index + bumpIndex;
      if (!hasFloor) return store.skipTo(Math.max(store.index, bumped));
      if (isSingle)
        return startEpoch(
          store,
          recoveredIndex(store.index, indexFloorAt(store, clock.unixMs()), warningsOnly),
        );
      // kvctl 1.5 makes this bump too, and both must restore the same state. It must not overtake the clock, or each
      // restore of this backup would start at the same index.
      const index = bumped < indexFloorAt(store, Date.parse(header.time)) ? bumped : store.index + 1;
      store.set(AGREEMENT_PATH, { dir: false, value: String(index), expiration: null, refresh: false });
      store.skipTo(index);
    },
  });
  if (store.index > INDEX_MAX) throw invalidOption(`the index bump would raise the index above ${INDEX_MAX}`);

  const confState = firstConfState(members);
  const metadata = {
    nodeId: memberId(planned.own.peerUrls, token, null),
    clusterId: clusterId(confState.voters),
  };
  const meta = { index: header.raftIndex, term: header.raftTerm, confState };
  // This runs under the directory's lock. An earlier restore with the same IDs may have left its log ID.
  async function* state(): AsyncGenerator<Uint8Array> {
    // The table of markers would add all of zod to kvctl's bundle.
    await removeDurably(fileSystem, join(pathsOf(dataDir).member, "log-id" satisfies keyof Markers));
    yield* store.freezeRaw().encode({ pause, reuseBuffer: true });
  }
  // A program that lacks the level stops at the format record, before it could take the snapshot for a corrupt one.
  const format = levelInfo(level).walFormat;
  await seedDataDir({ dataDir, walDir }, { metadata, meta, state: state(), format, mayReplace }, fileSystem);
  const isAuthEnabled = store.peek("/2/enabled") === "true";
  return {
    backup: header,
    memberId: metadata.nodeId,
    clusterId: metadata.clusterId,
    level,
    index: store.index,
    isAuthEnabled,
  };
}

function plannedMembers({ name = "", initialCluster }: RestoreOptions): Membership {
  if (initialCluster === undefined) {
    const own = { name, peerUrls: NO_PEER_URLS };
    return { own, members: [own] };
  }
  try {
    const peerUrlsByName = parseInitialCluster(initialCluster);
    const urls = [...peerUrlsByName.values()].flat();
    if (new Set(urls).size < urls.length) throw invalidOption("the initial cluster has a duplicate peer URL");
    const members = Array.from(peerUrlsByName, ([one, peerUrls]) => ({ name: one, peerUrls }));
    const own = members.find((member) => member.name === name);
    if (own === undefined) throw invalidOption(`the initial cluster has no member named "${name}"`);
    return { own, members: members.toSorted((a, b) => compareBytewise(a.name, b.name)) };
  } catch (error) {
    throw error instanceof UrlError ? invalidOption(`invalid initial cluster: ${error.message}`) : error;
  }
}

/** Verifies and loads a file of kv's own format. @throws {BackupError} */
export async function loadBackup(
  backup: AsyncIterable<Uint8Array>,
  pause: () => Promise<void>,
): Promise<LoadedBackup> {
  const store = newStore();
  const decoder = new BackupDecoder();
  const chunks = backup[Symbol.asyncIterator]();
  async function* snapshot(): AsyncGenerator<Uint8Array> {
    for (let next = await chunks.next(); next.done !== true; next = await chunks.next())
      yield decoder.push(next.value);
  }
  let invalid: StoreDataError | null = null;
  try {
    await store.recoverInSlices(snapshot(), { pause });
  } catch (error) {
    if (!(error instanceof StoreDataError)) throw error;
    invalid = error;
  }
  // Read to the end even after a parse error, because the checksum tells truncation from corruption.
  for await (const unused of snapshot()) void unused;
  const { sha256, ...header } = decoder.end();
  if (invalid === null) return { store, header, sha256, keepsLeases: false };
  throw new BackupError("E_FORMAT", `the backup's snapshot cannot be read: ${invalid.message}`, {
    cause: invalid,
  });
}

function invalidOption(message: string): BackupError {
  return new BackupError("E_OPTION", message);
}
