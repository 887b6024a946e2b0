// How the parts of a node are put together: each knows the others by what it calls.

import type { RawNode } from "../raw-node.ts";
import type { NodeId } from "../types.ts";
import type { RaftError } from "../errors.ts";
import { Apply } from "./apply.ts";
import { AutoSnapshots } from "./auto-snapshots.ts";
import { checkOptions, findStateFault } from "./check-input.ts";
import { createSnapshot, type SnapshotRequest } from "./create-snapshot.ts";
import { Deliveries } from "./deliveries.ts";
import { Disk } from "./disk.ts";
import { Loop } from "./loop.ts";
import { News } from "./news.ts";
import {
  DEFAULT_ELECTION_TICKS,
  DEFAULT_QUEUED_MESSAGES,
  DEFAULT_QUEUED_PROPOSALS,
  DEFAULT_SNAPSHOT_TIMEOUT_MS,
  type AsyncNodeOptions,
  type NodeOptions,
} from "./options.ts";
import { Pending } from "./pending.ts";
import { ProposalQueue } from "./proposal-queue.ts";
import { Reads } from "./reads.ts";
import { startRaft } from "./start.ts";

/** The state machine may work for this part of a tick, then the loop looks at what has come. */
const APPLY_TICK_SHARE = 0.25;

/** What a node consists of. */
export interface Parts {
  readonly raft: RawNode;
  readonly disk: Disk;
  readonly apply: Apply;
  readonly pending: Pending;
  readonly proposals: ProposalQueue;
  readonly reads: Reads;
  readonly news: News;
  readonly deliveries: Deliveries;
  readonly loop: Loop;
  /** Stores a snapshot that can be what it says. @throws {RaftError} as `RaftNode.createSnapshot`. */
  readonly createSnapshot: (request: SnapshotRequest) => Promise<void>;
}

/** What the parts call when something has happened. */
export interface PartsHooks {
  /** A snapshot for another member has ended. */
  readonly onSnapshotSent: (to: NodeId, delivered: boolean) => void;
  /** Called once, when the node fails. */
  readonly onFailed: (error: RaftError) => void;
}

/** `life` tells this life of the node from earlier ones. @throws {RaftError} E_CONFIG, or E_FATAL for damaged storage. */
export function connectParts(
  options: NodeOptions | AsyncNodeOptions,
  life: number,
  { onSnapshotSent, onFailed }: PartsHooks,
): Parts {
  checkOptions(options);
  const { memory, clock, tickMs, snapshotFiles: files = null } = options;
  const electionTicks = options.raft.electionTick ?? DEFAULT_ELECTION_TICKS;
  const create = async (request: SnapshotRequest): Promise<void> => {
    const error = loop.endError() ?? findStateFault(request.data);
    if (error !== null) throw error;
    await createSnapshot({ raft, memory, disk, loop, files }, request);
    news.figures.snapshotsTaken++;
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
  const { raft, applied, confState, restoring } = startRaft(options);
  snapshots?.started(applied);
  const news = new News(raft.id, confState);
  const disk = new Disk(options.stable);
  const pending = new Pending();
  const proposals = new ProposalQueue(
    options.maxQueuedProposals ?? DEFAULT_QUEUED_PROPOSALS,
    pending,
    (data) => news.events.emit("dropped", data),
    (changes) => news.events.emit("droppedChanges", changes),
  );
  const reads = new Reads(life, electionTicks);
  const apply: Apply = new Apply({
    raft,
    machine: options.machine,
    pending,
    clock,
    applied,
    confState,
    restoring,
    bootstrapped: options.bootstrap?.length ?? 0,
    turnMs: tickMs * APPLY_TICK_SHARE,
    onChange: (changed) => news.membership(changed),
    onRestored: (meta) => {
      snapshots?.restored(meta.index);
      news.restored(meta);
    },
    onApplied: (entries, durationMs) => {
      news.applied(entries.length, durationMs);
      snapshots?.applied(entries);
    },
    onMore: () => loop.schedule(),
    onDone: (done) => loop.applied(done),
  });
  const deliveries = new Deliveries({
    transport: options.transport,
    clock,
    timeoutMs: options.snapshotTimeoutMs ?? DEFAULT_SNAPSHOT_TIMEOUT_MS,
    onEnd: onSnapshotSent,
  });
  const loop: Loop = new Loop({
    raft,
    memory,
    files,
    disk,
    deliveries,
    apply,
    proposals,
    reads,
    news,
    clock,
    tickMs,
    maxDueTicks: Math.max(1, Math.floor(electionTicks / 2)),
    electionTicks,
    isLeaseRead: options.raft.readOnly === "lease",
    maxQueuedMessages: options.maxQueuedMessages ?? DEFAULT_QUEUED_MESSAGES,
    onFailed,
  });
  return {
    raft,
    disk,
    apply,
    pending,
    proposals,
    reads,
    news,
    deliveries,
    loop,
    createSnapshot: create,
  };
}
