// The status that a member reports to its peers and to operators.

/** A member's self-reported status. Durations are in milliseconds. */
export interface MemberStatus {
  readonly id: string;
  readonly role: "leader" | "follower" | "candidate";
  readonly term: number;
  /** The leader's member ID, or null if there is none. */
  readonly leader: string | null;
  readonly commit: number;
  readonly etcdIndex: number;
  readonly uptimeMs: number;
  readonly memoryBytes: number;
  /** The memory budget that peers must respect. Reported only on the peer port. */
  readonly memoryBudgetBytes?: number;
  /** @internal Whether the cluster records a takeover of etcd 3. Reported only on the peer port. */
  readonly isTakenOver?: boolean;
  /** @internal The learners, whose budgets this member ignores. Reported only on the peer port. */
  readonly learners?: readonly string[];
  readonly version: string;
  /** kvd's own version. Older releases do not report it. */
  readonly programVersion?: string | undefined;
  /** @internal The applied feature level. Older releases do not report it. */
  readonly featureLevel?: number | undefined;
  /** @internal The use of the shared limits. Older releases do not report it. */
  readonly capacity?:
    | {
        /** The memory budget for keys. */
        readonly memory: {
          readonly usedBytes: number;
          readonly budgetBytes: number;
          readonly full: boolean;
          /** The IDs of the members that set the budget. Absent if all have about the same memory. */
          readonly limitedBy?: readonly string[];
        } | null;
        /** The used fraction of the limit on leases. */
        readonly leaseRatio: number;
        /** The used fraction of the fullest quota. */
        readonly quotaRatio: number;
      }
    | undefined;
  /** @internal Older releases do not report it. */
  readonly historyStart?: HistoryStart | undefined;
  /** @internal kv 1.5 does not report it. */
  readonly disk?: DiskStatus | undefined;
  /** Time since it became the leader; null on other members. */
  readonly leadingMs: number | null;
  /** Replication status by member ID; null unless this member is the leader. */
  readonly followers: Readonly<Record<string, FollowerStatus>> | null;
}

/**
 * What a member has saved. It can have applied more.
 *
 * @internal
 */
export interface DiskStatus {
  /** The index and term of the last raft entry on its disk. */
  readonly savedIndex: number;
  readonly savedTerm: number;
  /** The age of the WAL write in progress, or 0. */
  readonly waitMs: number;
  /** Whether it holds large writes back until a snapshot is written. */
  readonly isThrottled: boolean;
}

/**
 * The reasons why a member does not count toward quorum.
 *
 * @internal
 */
export const QUORUM_FAULTS = ["unreachable", "lagging", "disk stalled", "snapshot stalled"] as const;

/** @internal */
export type QuorumFault = (typeof QUORUM_FAULTS)[number];

/**
 * The Unix time of the oldest state that each source of a member can restore, or null if it is unknown.
 *
 * @internal
 */
export interface HistoryStart {
  readonly changeLogMs: number | null;
  /** The snapshots and the WAL, since its last gap. */
  readonly filesMs: number | null;
}

/** A follower's replication status, as the leader sees it. */
export interface FollowerStatus {
  /** Lag: the number of committed entries that the follower has not acknowledged. */
  readonly behind: number;
  /** Round-trip time of the leader's last probe; null before the first response. */
  readonly latencyMs: number | null;
}

/**
 * Consecutive ranges of store indexes, each with its last index and the bounds of its age. Null means unknown.
 *
 * @internal
 */
export type IndexAges = readonly (readonly [through: number, minMs: number, maxMs: number | null])[];
