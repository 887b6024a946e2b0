// Creates a node's components and connects them through callbacks.

import { DEFAULT_ELECTION_TICKS } from "../options.ts";
import type { NodeId, SnapshotSource } from "../types.ts";
import type { RaftError } from "../errors.ts";
import { Apply } from "./apply.ts";
import { AutoSnapshots } from "./auto-snapshots.ts";
import { checkOptions, validateState } from "./validate.ts";
import { createSnapshot, type SnapshotRequest } from "./create-snapshot.ts";
import { SnapshotSender } from "./snapshot-sends.ts";
import { WriteSerializer } from "./write-serializer.ts";
import { Loop, type LoopOptions } from "./loop.ts";
import { Reporter } from "./events.ts";
import {
  DEFAULT_QUEUED_MESSAGES,
  DEFAULT_QUEUED_PROPOSALS,
  DEFAULT_SNAPSHOT_TIMEOUT_MS,
  type AsyncNodeOptions,
  type NodeOptions,
} from "./options.ts";
import { Pending } from "./pending-proposals.ts";
import { ProposalQueue } from "./proposal-queue.ts";
import { Reads } from "./reads.ts";
import { startRaft } from "./start.ts";

/** Fraction of a tick that the state machine may use before the loop handles new input. */
const APPLY_TICK_SHARE = 0.25;

/** The components of a node: the loop, and everything that it was created with. */
export interface Parts extends LoopOptions {
  readonly pending: Pending;
  readonly loop: Loop;
  readonly snapshots: AutoSnapshots | null;
  /** Returns the lowest index at which a new snapshot is useful. */
  readonly nextSnapshotIndex: () => number;
  /** Stores a snapshot without checking its index. @throws {RaftError} see `RaftNode.createSnapshot`. */
  readonly createSnapshot: (request: SnapshotRequest) => Promise<void>;
}

/** Callbacks from the components to the node. */
export interface PartsHooks {
  /** Called with the result of a snapshot transfer. */
  readonly onSnapshotSent: (to: NodeId, delivered: boolean) => void;
  /** Called once if the node fails. */
  readonly onFailed: (error: RaftError) => void;
}

/**
 * Creates the components. `incarnation` distinguishes this run of the node from earlier ones.
 *
 * @throws {RaftError} E_CONFIG for invalid options, or E_FATAL for corrupt storage.
 */
export function connectParts(
  options: NodeOptions | AsyncNodeOptions,
  incarnation: number,
  { onSnapshotSent, onFailed }: PartsHooks,
): Parts {
  checkOptions(options);
  const { memory, clock, tickMs, snapshotFiles: files = null } = options;
  const electionTicks = options.raft.electionTick ?? DEFAULT_ELECTION_TICKS;
  let unreadable: SnapshotSource | null = null;
  const nextSnapshotIndex = (): number => {
    const { meta, source } = memory.snapshot();
    return source === unreadable ? meta.index : meta.index + 1;
  };
  const create = async (request: SnapshotRequest): Promise<void> => {
    const error = loop.endError() ?? validateState(request.data);
    if (error !== null) throw error;
    await createSnapshot({ raft, memory, disk, loop, files, nextSnapshotIndex }, request);
    reporter.metrics.snapshotsTaken++;
  };
  const { snapshots: policy } = options;
  const snapshots =
    policy === undefined
      ? null
      : new AutoSnapshots({
          policy,
          memory,
          applied: () => ({ index: apply.applied, confState: apply.confState }),
          status: () => raft.status(),
          hold: (reading) => apply.hold(reading),
          create,
        });
  const started = startRaft(options);
  const { raft } = started;
  snapshots?.started(started.applied);
  const reporter = new Reporter(raft.id, started.confState);
  const disk = new WriteSerializer(options.stable);
  const pending = new Pending();
  const proposals = new ProposalQueue(
    options.maxQueuedProposals ?? DEFAULT_QUEUED_PROPOSALS,
    pending,
    reporter.events,
  );
  const reads = new Reads(incarnation, electionTicks);
  const apply: Apply = new Apply({
    ...started,
    machine: options.machine,
    pending,
    clock,
    bootstrapped: options.bootstrap?.length ?? 0,
    budgetMs: tickMs * APPLY_TICK_SHARE,
    onChange: (changed) => reporter.membership(changed),
    onRestored: (meta) => {
      snapshots?.restored(meta.index);
      reporter.restored(meta);
    },
    onApplied: (entries, durationMs) => {
      reporter.applied(entries.length, durationMs);
      snapshots?.applied(entries);
    },
    onMore: () => loop.schedule(),
    onDone: (done) => loop.applied(done),
  });
  const sender = new SnapshotSender({
    transport: options.transport,
    clock,
    timeoutMs: options.snapshotTimeoutMs ?? DEFAULT_SNAPSHOT_TIMEOUT_MS,
    isEtcd2: () => raft.compat === "etcd2",
    onEnd: onSnapshotSent,
    onUnreadable: (source, error) =>
      loop.input(() => {
        if (source !== memory.snapshot().source) return;
        unreadable = source;
        reporter.events.emit("snapshotUnreadable", { index: memory.snapshot().meta.index, error });
        // Otherwise the next transfer fails too, and tries again.
        if (!apply.isBusy) snapshots?.maybeTake();
      }),
  });
  const loopOptions: LoopOptions = {
    raft,
    memory,
    files,
    disk,
    sender,
    apply,
    proposals,
    reads,
    reporter,
    clock,
    tickMs,
    maxDueTicks: Math.max(1, Math.floor(electionTicks / 2)),
    electionTicks,
    isLeaseRead: options.raft.readOnly === "lease",
    maxQueuedMessages: options.maxQueuedMessages ?? DEFAULT_QUEUED_MESSAGES,
    maxUnsavedBytes: options.maxUnsavedBytes ?? 0,
    unsavedRules: options.unsavedRules,
    hasReaders: options.hasReaders ?? (() => true),
    onFailed,
  };
  const loop: Loop = new Loop(loopOptions);
  return { ...loopOptions, pending, loop, snapshots, nextSnapshotIndex, createSnapshot: create };
}
