// Node options, their defaults and their validation. The defaults favour safety.

import { findConfStateFault } from "./conf-change.ts";
import { configurationAt } from "./conf-entries.ts";
import { RaftError } from "./errors.ts";
import type { Storage } from "./storage.ts";
import type { RaftTrace } from "./trace.ts";
import { NONE, type ConfState, type NodeId } from "./types.ts";

/**
 * The protocol compatibility mode. Use `etcd2` while the cluster has any etcd 2.x member. Members may
 * temporarily use different modes. Under `etcd2`, a node sends only the types that `isKnownToEtcd2` accepts,
 * plus pre-vote responses and the transfers that `supportsTransfer` allows.
 */
export type Compat = "modern" | "etcd2";

/** The options of a node, equivalent to etcd's `raft.Config`. */
export interface RaftOptions {
  /** This node's ID. Must not be "0". */
  readonly id: NodeId;
  readonly storage: Storage;
  /**
   * Returns a uniform integer in [0, n). This is the only source of randomness, so a seeded one makes the
   * node deterministic.
   */
  readonly random: (n: number) => number;
  /** Ticks without a leader before a node campaigns, and the interval between quorum checks. Default 10. */
  readonly electionTick?: number;
  /** Ticks between heartbeats. Default 1. */
  readonly heartbeatTick?: number;
  /**
   * The last index that the state machine has already applied. Default 0, which means the snapshot's index.
   */
  readonly applied?: number;
  /**
   * Overrides the configuration at `applied`. By default it is computed from the snapshot and the changes in
   * the entries through `applied`.
   *
   * Set this if the state machine rejected a configuration change between the snapshot and `applied`, or to
   * repair a snapshot's configuration. If `applied` is the snapshot's index, `runNode` also corrects the
   * snapshot that it sends to peers until the next restart, and the state machine must already contain that
   * snapshot. If `applied` is below the snapshot's index or is 0, `runNode` uses the snapshot's
   * configuration.
   */
  readonly confState?: ConfState;
  /**
   * The maximum encoded size of the entries in one append, in bytes. 0 means one entry per append. Default 1
   * MiB.
   */
  readonly maxSizePerMsg?: number;
  /** The maximum number of unacknowledged appends per peer. Default 256. */
  readonly maxInflightMsgs?: number;
  /**
   * The maximum unacknowledged payload per peer, in bytes. 0 means unlimited. Default: 0 for a `RawNode`, and
   * for `runNode` the larger of 4 MiB and `maxSizePerMsg`.
   */
  readonly maxInflightBytes?: number;
  /** The maximum payload of the leader's uncommitted entries, in bytes. 0 means unlimited. Default 1 GiB. */
  readonly maxUncommittedEntriesSize?: number;
  /**
   * The maximum encoded size of the entries being applied at any time, in bytes. Defaults to `maxSizePerMsg`.
   */
  readonly maxCommittedSizePerReady?: number;
  /**
   * Whether a leader steps down when it loses contact with a quorum, and followers ignore vote requests while
   * they hear from a leader (the vote lease). Default true.
   */
  readonly checkQuorum?: boolean;
  /** Whether a node checks that it could win an election before it raises its term. Default true. */
  readonly preVote?: boolean;
  /**
   * Whether the election timer keeps running when a candidate with an outdated log raises the term. If this
   * and PreVote are both off, such a candidate with a shorter timeout keeps all other nodes from campaigning.
   * Default false, as in etcd.
   */
  readonly keepElectionTimer?: boolean;
  /**
   * Whether a follower responds to a vote request from its own leader while the vote lease lasts. A leader
   * that campaigns has stepped down; if this is false, it cannot be re-elected until the follower's election
   * timeout has passed, which may be much longer than its own. Default false, as in etcd.
   */
  readonly exemptLeaderFromLease?: boolean;
  /**
   * How the leader confirms reads: with a round of heartbeats ("safe") or a time-based lease (needs
   * `checkQuorum`). Default "safe".
   */
  readonly readOnly?: "safe" | "lease";
  /**
   * The length of the read lease in ticks. It applies with `readOnly: "lease"`, which must be set on all
   * members. The lease starts when the leader sends a heartbeat that a quorum then acknowledges. While it
   * lasts, the leader serves reads without contacting the quorum.
   *
   * This is safe if no member's clock runs more than (`electionTick` − 1) / `leaseTicks` times as fast as the
   * leader's, and no running member is notified of less time than has really passed. If members have
   * different timings, use the shortest election timeout. The default is half of `electionTick`, which
   * tolerates a ratio of 1.8 at 10 ticks.
   *
   * `Infinity` holds the lease for as long as the node leads, as other implementations do. A partitioned
   * leader then serves stale reads for up to an election timeout, even with perfect clocks.
   */
  readonly leaseTicks?: number;
  /**
   * Whether storage workers report completed work with messages, instead of the application calling
   * `advance`. Default false.
   */
  readonly asyncStorageWrites?: boolean;
  /** Whether followers drop proposals instead of forwarding them to the leader. Default false. */
  readonly disableProposalForwarding?: boolean;
  /**
   * Whether the leader appends proposed configuration changes without validating them. For tests and recovery
   * tools. Default false.
   */
  readonly disableConfChangeValidation?: boolean;
  /** Whether a leader steps down when it is removed or demoted to a learner. Default true. */
  readonly stepDownOnRemoval?: boolean;
  /**
   * What to do if the leader's commit index is beyond this node's log, which means that acknowledged entries
   * were lost or the message is forged. Default "throw".
   *
   * "throw" fails the node if this happens in its startup term, before it has accepted an append from that
   * leader. Otherwise the message is rejected with `E_FORGED`. If data loss could still explain it, the node
   * grants no votes until its log reaches that index.
   *
   * "recover" requests the lost entries again. This gives up the protection against counting an
   * acknowledgement twice, so an operator should choose it, for one member at a time. **The leader needs the
   * option too**; otherwise the member silently never catches up.
   */
  readonly onCommitRegression?: "throw" | "recover";
  /** Whether to install a snapshot whose configuration does not include this node. Default "accept". */
  readonly snapshotWithoutSelf?: "accept" | "reject";
  /**
   * Whether the leader resends a snapshot if `reportUnreachable` is called during the transfer and no result
   * follows within an election timeout. The delay doubles with each retry. Set it to false if the transport
   * always calls `reportSnapshot`. Default true, except in `runNode` with a transport that has `sendSnapshot`.
   */
  readonly retrySnapshotOnUnreachable?: boolean;
  readonly compat?: Compat;
  /**
   * Returns whether to respond with the current term to an append or heartbeat from the stale leader `id`.
   *
   * Return false for etcd 2.x members. They treat the response as a message from a new leader, step down, and
   * forward all writes to this node, where they are lost. Return true for all others, or this node may never
   * rejoin that leader.
   *
   * Default: true under `compat: "modern"`, false under `"etcd2"`.
   */
  readonly mayReplyToStaleLeader?: (id: NodeId) => boolean;
  /**
   * Under `compat: "etcd2"`, returns whether leadership may be transferred to a member. etcd 2.x does not
   * understand TimeoutNow. Default: to no member. Under `"modern"` every voter qualifies.
   */
  readonly supportsTransfer?: (id: NodeId) => boolean;
  /** Called on every state transition. */
  readonly trace?: RaftTrace;
}

/** Options with all defaults filled in. */
export type ResolvedOptions = Readonly<
  Required<Omit<RaftOptions, "trace" | "confState" | "mayReplyToStaleLeader">> & {
    readonly trace: RaftTrace | null;
    readonly mayReplyToStaleLeader: ((id: NodeId) => boolean) | null;
    readonly confState: ConfState | null;
  }
>;

const DEFAULT_MESSAGE_SIZE_BYTES = 1024 * 1024;
const DEFAULT_UNCOMMITTED_SIZE_BYTES = 1024 * 1024 * 1024;
const DEFAULT_INFLIGHT_COUNT = 256;
export const DEFAULT_ELECTION_TICKS = 10;
/** Matches a non-zero ID in the form that `parseNodeId` returns. */
export const MEMBER_ID: RegExp = /^[1-9a-f][0-9a-f]{0,15}$/;
const NO_MEMBER = (): boolean => false;

/**
 * Validates the options and fills in the defaults.
 *
 * @throws {RaftError} E_CONFIG naming the first invalid option.
 */
export function resolveOptions(options: RaftOptions): ResolvedOptions {
  const maxSizePerMsg = options.maxSizePerMsg ?? DEFAULT_MESSAGE_SIZE_BYTES;
  const resolved: ResolvedOptions = Object.freeze({
    id: options.id,
    storage: options.storage,
    random: options.random,
    electionTick: options.electionTick ?? DEFAULT_ELECTION_TICKS,
    heartbeatTick: options.heartbeatTick ?? 1,
    applied: options.applied ?? 0,
    confState: options.confState ?? null,
    maxSizePerMsg,
    maxInflightMsgs: options.maxInflightMsgs ?? DEFAULT_INFLIGHT_COUNT,
    maxInflightBytes: options.maxInflightBytes ?? 0,
    maxUncommittedEntriesSize: options.maxUncommittedEntriesSize ?? DEFAULT_UNCOMMITTED_SIZE_BYTES,
    // A limit of 0 bytes would never return any entries. A limit of 1 returns one at a time.
    maxCommittedSizePerReady: options.maxCommittedSizePerReady ?? Math.max(1, maxSizePerMsg),
    checkQuorum: options.checkQuorum ?? true,
    preVote: options.preVote ?? true,
    keepElectionTimer: options.keepElectionTimer ?? false,
    exemptLeaderFromLease: options.exemptLeaderFromLease ?? false,
    readOnly: options.readOnly ?? "safe",
    leaseTicks: options.leaseTicks ?? Math.floor((options.electionTick ?? DEFAULT_ELECTION_TICKS) / 2),
    asyncStorageWrites: options.asyncStorageWrites ?? false,
    disableProposalForwarding: options.disableProposalForwarding ?? false,
    disableConfChangeValidation: options.disableConfChangeValidation ?? false,
    stepDownOnRemoval: options.stepDownOnRemoval ?? true,
    onCommitRegression: options.onCommitRegression ?? "throw",
    snapshotWithoutSelf: options.snapshotWithoutSelf ?? "accept",
    retrySnapshotOnUnreachable: options.retrySnapshotOnUnreachable ?? true,
    compat: options.compat ?? "modern",
    mayReplyToStaleLeader: options.mayReplyToStaleLeader ?? null,
    supportsTransfer: options.supportsTransfer ?? NO_MEMBER,
    trace: options.trace ?? null,
  });
  checkIdentity(resolved);
  checkLimits(resolved);
  if (resolved.readOnly === "lease" && !resolved.checkQuorum) {
    throw invalidOption("readOnly", `"lease" requires checkQuorum`);
  }
  if (resolved.readOnly === "lease") checkLease(resolved);
  return resolved;
}

/** @throws {RaftError} E_CONFIG unless `applied` is 0 or within [first, last]. */
export function checkApplied(applied: number, first: number, last: number): void {
  if (applied === 0 || (applied >= first && applied <= last)) return;
  const hint =
    applied > last
      ? "; check the data directory, and reset the state machine if the log was truncated or restored"
      : "";
  throw invalidOption("applied", `${applied} is outside of [${first}, ${last}], the range in storage${hint}`);
}

/**
 * Returns the configuration that a node starts with.
 *
 * @throws {RaftError} E_CONFIG if it cannot be determined from storage.
 */
export function configurationAtStart({ confState, storage, applied }: ResolvedOptions): ConfState {
  const config = confState ?? configurationAt(storage, applied);
  if (config !== null) return config;
  throw invalidOption(
    "applied",
    `storage lacks entries needed to compute the configuration at ${applied}; set confState`,
  );
}

function checkIdentity(options: ResolvedOptions): void {
  if (!MEMBER_ID.test(options.id)) {
    throw invalidOption("id", `must be a 64-bit hex number other than ${NONE}, got "${options.id}"`);
  }
  if (typeof options.random !== "function") throw invalidOption("random", "is required");
  if (typeof options.storage !== "object") throw invalidOption("storage", "is required");
  const fault = options.confState === null ? null : findConfStateFault(options.confState);
  if (fault !== null) throw invalidOption("confState", fault);
}

function checkLimits(options: ResolvedOptions): void {
  requireInteger("heartbeatTick", options.heartbeatTick, 1);
  requireInteger("electionTick", options.electionTick, options.heartbeatTick + 1);
  requireInteger("applied", options.applied, 0);
  requireInteger("maxSizePerMsg", options.maxSizePerMsg, 0);
  requireInteger("maxInflightMsgs", options.maxInflightMsgs, 1);
  requireInteger("maxUncommittedEntriesSize", options.maxUncommittedEntriesSize, 0);
  requireInteger("maxCommittedSizePerReady", options.maxCommittedSizePerReady, 1);
  if (options.maxInflightBytes !== 0) {
    requireInteger("maxInflightBytes", options.maxInflightBytes, Math.max(1, options.maxSizePerMsg));
  }
}

/**
 * Requires the lease to be shorter than the followers' promise not to vote. Otherwise it would tolerate no
 * clock drift.
 */
function checkLease({ leaseTicks, electionTick }: ResolvedOptions): void {
  if (leaseTicks === Number.POSITIVE_INFINITY) return;
  requireInteger("leaseTicks", leaseTicks, 1);
  if (leaseTicks >= electionTick - 1) {
    throw invalidOption("leaseTicks", `must be less than ${electionTick - 1}, got ${leaseTicks}`);
  }
}

function requireInteger(option: string, value: number, minimum: number): void {
  if (Number.isSafeInteger(value) && value >= minimum) return;
  throw invalidOption(option, `must be an integer of at least ${minimum}, got ${value}`);
}

function invalidOption(option: string, reason: string): RaftError {
  return new RaftError("E_CONFIG", `option ${option}: ${reason}`, { details: { option } });
}
