// Derives a cluster's configuration from the seed.

import type { RaftOptions } from "../options.ts";
import type { RandomStream } from "./random-stream.ts";

/**
 * The protocol variant to simulate:
 * - `modern`: all features.
 * - `etcd2`: only what etcd 2.x supports.
 * - `lease`: `modern` with lease-based reads.
 * - `rolling`: members switch between kv and etcd 2.x, and select their mode from what they know of their
 *   peers.
 */
export type SimProfile = "modern" | "etcd2" | "lease" | "rolling";

/** All profiles, in the order that consecutive seeds cycle through them. */
export const SIM_PROFILES: readonly SimProfile[] = Object.freeze(["modern", "etcd2", "lease", "rolling"]);

/** The configuration of one simulated cluster. */
export interface ClusterShape {
  readonly memberCount: number;
  readonly clientCount: number;
  readonly keyCount: number;
  /** Whether messages are encoded and decoded in transit. */
  readonly isEncoded: boolean;
  /** Whether a healthy link delivers messages in order, like a stream. */
  readonly isOrdered: boolean;
  /** Whether members switch between kv and etcd 2.x. */
  readonly isRolling: boolean;
  /** Whether state machines are persistent and keep their applied state across restarts. */
  readonly isMachineDurable: boolean;
  /** Whether members are notified when a peer's process exits. */
  readonly reportsPeerDown: boolean;
  /** Maximum duration of a state machine call, or 0 for a synchronous state machine. */
  readonly machineMs: number;
  /** Entries between automatic snapshots, or null if only the plan triggers snapshots. */
  readonly snapshotEntries: number | null;
  /** How a leader learns a snapshot's result: from `sendSnapshot`, from `reportSnapshot`, or not at all. */
  readonly snapshotReports: "promise" | "call" | "none";
  readonly raft: Pick<
    RaftOptions,
    | "electionTick"
    | "checkQuorum"
    | "preVote"
    | "keepElectionTimer"
    | "exemptLeaderFromLease"
    | "compat"
    | "readOnly"
    | "maxInflightMsgs"
    | "maxSizePerMsg"
    | "maxCommittedSizePerReady"
    | "maxUncommittedEntriesSize"
  >;
}

/** Tick interval of an unskewed clock. */
export const TICK_MS = 100;
/** The election timeout, in ticks. */
export const ELECTION_TICKS = 10;

/** Generates a cluster configuration. Favors small limits, which exercise rare code paths. */
export function drawShape(random: RandomStream, profile: SimProfile): ClusterShape {
  const isSafeSet = profile === "lease" || profile === "rolling";
  const reportsPeerDown = random.chance(0.5);
  const isMachineDurable = random.chance(0.3);
  return {
    memberCount: random.pick([1, 2, 3, 3, 3, 3, 4, 5, 5]),
    clientCount: random.between(2, 6),
    keyCount: random.between(1, 3),
    isEncoded: random.chance(0.2),
    isOrdered: random.chance(0.6),
    isRolling: profile === "rolling",
    reportsPeerDown,
    isMachineDurable,
    raft: {
      electionTick: ELECTION_TICKS,
      checkQuorum: random.chance(0.6) || isSafeSet,
      preVote: random.chance(0.6) || profile === "rolling",
      keepElectionTimer: profile === "rolling",
      exemptLeaderFromLease: profile === "rolling" || profile === "lease",
      compat: profile === "etcd2" || profile === "rolling" ? "etcd2" : "modern",
      readOnly: profile === "lease" ? "lease" : "safe",
      maxInflightMsgs: random.pick([1, 2, 8, 256]),
      maxSizePerMsg: random.pick([0, 64, 1024, 1_048_576]),
      maxCommittedSizePerReady: random.pick([1, 64, 1_048_576]),
      maxUncommittedEntriesSize: random.pick([64, 1024, 0]),
    },
    machineMs: random.pick([0, 0, 0, 5, 40]),
    snapshotEntries: random.pick([null, null, 3, 20, 100]),
    snapshotReports: random.pick(["promise", "call", "none"]),
  };
}
