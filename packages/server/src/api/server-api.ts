// The interface between the HTTP layer and a member or a gateway.

import type { NodeId, Status } from "@kv/raft";
import { Listing, type NodeFields, type StoreEvent, type StoreStats } from "@kv/store";
import type { DiskStatus, HistoryStart, IndexAges, MemberStatus, QuorumFault } from "./status-api.ts";
import type { Maintenance } from "./maintenance-api.ts";
import type { Request } from "../entries/v2/request.ts";
import type { LeaseService, LeaseStatus, TxnService } from "./txn-api.ts";
import type { UsageService } from "./usage-api.ts";
import type { V3Service } from "./v3-api.ts";
import type { FileService } from "./files-api.ts";
import type { LocalState } from "./local-state.ts";
import type { Result } from "../entries/v2/result.ts";

/** A member as clients see it. The URL lists are sorted. `name` is empty until the member has started. */
export interface Member {
  readonly id: NodeId;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
}

/** Wraps a store event or listing in a `Result`. */
export function resultOf(done: StoreEvent | Listing): Result {
  return done instanceof Listing
    ? { event: null, listing: done, watcher: null }
    : { event: done, listing: null, watcher: null };
}

/** The reason why a membership change failed. */
export type MemberErrorCode =
  | "E_ID_EXISTS"
  | "E_PEER_URL_EXISTS"
  | "E_ID_NOT_FOUND"
  | "E_ID_REMOVED"
  | "E_BAD_CONTEXT"
  | "E_NOT_ENOUGH_STARTED"
  | "E_LAST_VOTER"
  | "E_NO_PEER_URL"
  | "E_TIMEOUT"
  | "E_ELSEWHERE"
  | "E_STOPPED";

/** A rejected or incomplete membership change. The message is etcd's text. */
export class MemberError extends Error {
  override readonly name = "MemberError";
  readonly code: MemberErrorCode;

  constructor(code: MemberErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** The data of `/v2/stats/self`. Rates are per second and 0 when idle. Times are Unix milliseconds. */
export interface SelfStats {
  readonly name: string;
  readonly id: NodeId;
  readonly state: "StateLeader" | "StateFollower";
  readonly startTimeMs: number;
  readonly leader: NodeId;
  readonly leaderStartTimeMs: number;
  /** When this member last won an election. As in etcd, a re-election does not reset `leaderStartTimeMs`. */
  readonly electedAtMs?: number | undefined;
  readonly recvAppendRequestCount: number;
  readonly recvPackageRate: number;
  readonly recvBandwidthRate: number;
  readonly sendAppendRequestCount: number;
  readonly sendPackageRate: number;
  readonly sendBandwidthRate: number;
}

/** One follower in `/v2/stats/leader`. Latencies are in milliseconds. */
export interface FollowerStats {
  readonly latency: {
    readonly current: number;
    readonly average: number;
    readonly standardDeviation: number;
    readonly minimum: number;
    readonly maximum: number;
  };
  readonly fail: number;
  readonly success: number;
  /** The round-trip time of the last probe. Null or absent before the first one. */
  readonly roundTripMs?: number | null;
}

/** The state of the local raft node. `progress` is null except on the leader. */
export type RaftStatus = Pick<Status, "id" | "term" | "vote" | "commit" | "lead" | "role" | "progress">;

/** What a request requires: only the local store (`state`), or also consensus through the raft log (`log`). */
export type ReadinessLevel = "state" | "log";

/** The caller of a request. An `HttpRequest` implements it. */
export interface RequestContext {
  /** Aborted when the caller stops waiting for the response. Created on first access. */
  readonly signal: AbortSignal;
}

/**
 * Throws if the caller of a membership change has lost its permission. It needs a quorum, so it runs after the safety
 * checks, whose errors explain a quorum loss.
 */
export type ConfirmAccess = () => Promise<void>;

/** Options for a membership change. */
export interface MemberChangeOptions {
  /** Called just before the change is proposed. If it rejects, the change fails with the same error. */
  readonly confirm?: ConfirmAccess | undefined;
}

/** Options for {@link BaseServer.addMember}. */
export interface AddMemberOptions extends MemberChangeOptions {
  /** Adds a learner that is not promoted automatically. Default: false. @internal */
  readonly isLearner?: boolean;
  /** Applies etcd 3's checks, which require every voter to count toward quorum. Default: false. @internal */
  readonly etcd3Checks?: boolean;
}

/** Tracks whether a member has caught up with its cluster after starting. */
export interface Readiness {
  /** Whether the member has caught up. Once true, it stays true. */
  readonly isReady: boolean;
  /**
   * Resolves with null when a request can be served, or with the reason why it cannot. It also resolves if
   * the signal aborts. While there is no leader, `state` requests are released first.
   */
  wait(need: ReadinessLevel, signal: AbortSignal): Promise<string | null>;
}

/** The result of probing a member for its status. */
export interface MemberProbeResult {
  readonly isReachable: boolean;
  /** Null if the member is unreachable or runs etcd, which reports no status. */
  readonly status: MemberStatus | null;
  /** Time since this member lost its connection to an unreachable one. Absent if it never had one. */
  readonly lastSeenAgoMs?: number;
}

/** A running server, as the HTTP layer sees it. Its `mode` determines the interface. */
export type Server = MemberServer | GatewayServer;

/** What a server has in every mode. */
export interface BaseServer {
  readonly id: NodeId;
  /** The cluster ID, in lower-case hex without leading zeros. */
  readonly clusterId: string;
  /** The leader's ID, or "0" if none is known. */
  readonly leader: NodeId;
  /** The store index, sent as `X-Etcd-Index`. */
  readonly etcdIndex: number;
  /** The index of the last applied entry, sent as `X-Raft-Index`. */
  readonly raftIndex: number;
  /** The term of the last applied entry, sent as `X-Raft-Term`. */
  readonly raftTerm: number;
  /** The announced server version, such as `2.3.8`. */
  readonly version: string;
  /** The cluster version, such as `2.3.0`, or null while it is undecided. */
  readonly clusterVersion: string | null;
  /** @internal The store index after the latest recorded recovery, sent as `X-Kv-Recovery-Epoch`. 0 means none. */
  readonly recoveryEpoch: number;
  /** @internal The random ID of the raft log, sent as `X-Kv-Log-Id`. Null if it is unknown or there is no raft log. */
  readonly logId: string | null;
  /**
   * How often all keys have been reloaded from an external source. A reload may restore an earlier state,
   * after which indexes can be reused. A member never reloads.
   */
  readonly reloadCount: number;
  /**
   * Wait for this before serving requests or calling `peek`, `names`, `file` or `members`, which miss
   * unapplied entries just after a start.
   */
  readonly readiness: Readiness;
  readonly txn: TxnService;
  readonly localState: LocalState;
  /** Returns the members, sorted by numeric ID. */
  members(): readonly Member[];

  /**
   * Executes a request. A plain GET or a watch is served synchronously from memory; everything else goes
   * through raft. Just after a start, all requests wait until the server is ready. The caller may reuse the
   * request object. Concurrent writes may be applied in any order.
   *
   * If the server has to delay a write, it checks the request context's signal for whether the caller still
   * waits.
   *
   * @throws {EtcdError} A store error (thrown or as a rejection), or code 300 on timeout or shutdown.
   * @throws {TypeError} If a field has a value that cannot be encoded in an entry.
   */
  do(request: Request, context?: RequestContext): Result | Promise<Result>;

  /**
   * Resolves when the local store has every write that completed before the call, so that a local read is
   * linearizable.
   *
   * @throws {EtcdError} 300 on timeout or shutdown.
   */
  readBarrier(context?: RequestContext): Promise<void>;

  /**
   * Returns a file's value from the local store by its store path, such as `/2/enabled`. Returns null if the
   * file is missing or not loaded yet; see `readiness`.
   */
  peek(path: string): string | null;

  /**
   * Returns the names in a directory of the local store, except hidden ones. It counts as a read.
   *
   * @throws {EtcdError} A store error.
   */
  names(path: string): readonly string[];

  /** Whether there is a leader and entries are being applied. */
  isHealthy(): boolean;

  /**
   * Adds a member that has not started yet. Resolves when this member has applied the change.
   *
   * @throws {MemberError}
   */
  addMember(peerUrls: readonly string[], options?: AddMemberOptions): Promise<Member>;
  /**
   * Permanently removes a member. Resolves when this member has applied the change.
   *
   * @throws {MemberError}
   */
  removeMember(id: NodeId, options?: MemberChangeOptions): Promise<void>;
  /**
   * Changes a member's peer URLs. Resolves when this member has applied the change.
   *
   * @throws {MemberError}
   */
  updateMember(id: NodeId, peerUrls: readonly string[]): Promise<void>;

  /** Returns a copy of the data of `/v2/stats/self`. */
  selfStats(): SelfStats;
  /** Returns the follower stats by member ID, or null if this member is not the leader. */
  leaderStats(): ReadonlyMap<NodeId, FollowerStats> | null;
  /** Returns a copy of the store's counters, which persist across restarts. */
  storeStats(): StoreStats;
  /** Returns a copy of the local raft node's state. */
  raftStatus(): RaftStatus;
}

/**
 * A member of a cluster. Both of its modes have the same services, because raising the feature level changes the mode of
 * a running member. In the `etcd` mode, an operation that etcd could not apply fails with error 600.
 */
export interface MemberServer extends BaseServer {
  /**
   * `etcd` at feature level 0, where the member is compatible with etcd 2.3.8, and `kv` at every higher level. Until the
   * member is ready, it may not have replayed the entry that raised the level.
   */
  readonly mode: "etcd" | "kv";
  /** The feature level that this member has applied. */
  readonly featureLevel: number;
  /** @internal Whether the v3 API is served, and a file moves to `~value` if its key gets children. False at level 1. */
  readonly hasV3Api: boolean;
  /** @internal The position of the session table, sent as `X-Kv-Write`. Null if the cluster accepts no write IDs. */
  readonly writePosition: number | null;
  /** @internal Reports a read without a read barrier, so that a follower keeps learning of commits immediately. */
  noteStaleRead(): void;
  /** The version of the program that runs this member, such as kvd's own. */
  readonly programVersion: string | undefined;
  readonly leases: LeaseService;
  /** @internal */
  readonly v3: V3Service;
  /** Usage reports and quotas. @internal */
  readonly usage: UsageService;
  /** Backups, state comparison, leader transfer and learners. */
  readonly maintenance: Maintenance;
  /** The snapshots and WAL segments. Null without a data directory. @internal */
  readonly files: FileService | null;
  /** @internal The use of the shared limits. */
  readonly capacity: NonNullable<MemberStatus["capacity"]>;
  /** @internal */
  readonly historyStart: HistoryStart;
  /** @internal */
  readonly diskStatus: DiskStatus;

  /**
   * A fast path for reading a file at a normalized store path from the local store. Returns null, without
   * counting a read, if the file is missing, has a TTL, or has a value longer than `valueUnitsMax`.
   */
  file(path: string, valueUnitsMax: number): NodeFields | null;

  /**
   * Permanently raises the cluster's feature level. Resolves when this member has applied the change, or
   * immediately if the level has been reached.
   *
   * @throws {KvError | EtcdError} Code 600 if a member is disconnected or too old, 209 for an unknown level, or 300.
   */
  raiseFeatureLevel(level: number): Promise<void>;

  /** Returns the approximate ages of store indexes at a Unix time. @internal */
  indexAges(nowMs: number): IndexAges;
  /** Returns the non-voting members. */
  learners(): readonly NodeId[];
  /** Returns each member's status by ID, at most a second old. */
  memberStatuses(): Promise<ReadonlyMap<NodeId, MemberProbeResult>>;
  /**
   * Returns why each member does not count toward quorum, or null if it does. The result is at most a second old, and a
   * lagging member delays it by an election timeout.
   *
   * @internal
   */
  quorumFaults(): Promise<ReadonlyMap<NodeId, QuorumFault | null>>;
}

/** A server that keeps its keys in an etcd 3 cluster. */
export interface GatewayServer extends BaseServer {
  readonly mode: "gateway";
  /** Clients take a higher level to mean leases and a member's limits. */
  readonly featureLevel: 0;
  /** @internal */
  readonly hasV3Api: false;
  /** Describes a lease that etcd manages. Times are in seconds. Resolves with null if it does not exist. @internal */
  externalLease(id: string): Promise<LeaseStatus | null>;
}
