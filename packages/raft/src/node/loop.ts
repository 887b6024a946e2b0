// The Ready loop. Each iteration steps the queued inputs, then sends, saves and applies each Ready. Appending
// and applying are pipelined, so committed entries are applied while the next batch is written:
//
//   iteration: messages ─► ticks ─► proposals ─► pass ─► pass … ─► idle
//
//   pass:      ready ─► send messages that do not depend on the disk
//                    ├─► append: one save in flight; later requests form the next batch
//                    │      durable ─► memory ─► send acknowledgements and votes, count the local copy
//                    └─► apply: committed entries, once they are durable or unsaved-entries.ts allows it ─► state machine
//
// Hot path.

import { fatal } from "../assert.ts";
import { RaftError } from "../errors.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import { MessageType, type Message } from "../message.ts";
import type { RawNode } from "../raw-node.ts";
import type { Ready } from "../ready.ts";
import { NONE, Role, type NodeId } from "../types.ts";
import { AppendQueue, type AppendBatch } from "./append-queue.ts";
import type { Apply } from "./apply.ts";
import type { Clock } from "./clock.ts";
import type { SnapshotSender } from "./snapshot-sends.ts";
import type { WriteSerializer } from "./write-serializer.ts";
import { DiskStallDetector } from "./disk-stall.ts";
import type { Reporter } from "./events.ts";
import { CommitNotices } from "./commit-notices.ts";
import { coalesce } from "./coalesce.ts";
import type { ProposalQueue } from "./proposal-queue.ts";
import { Queue } from "./queue.ts";
import { releaseState } from "./snapshot-chunks.ts";
import type { Reads } from "./reads.ts";
import type { SaveBatch, SnapshotFiles } from "./interfaces.ts";
import { Ticker } from "./ticker.ts";
import { UnsavedEntries, type UnsavedRules } from "./unsaved-entries.ts";

/** After this many passes the loop yields so that sockets can be read. */
const MAX_PASSES_PER_ITERATION = 8;

/** A node that may work ahead of its disk stops waiting for a save after this long. A faster save batches better. */
const SLOW_SAVE_MS = 5;

export interface LoopOptions {
  readonly raft: RawNode;
  readonly memory: MemoryStorage;
  readonly files: SnapshotFiles | null;
  readonly disk: WriteSerializer;
  readonly sender: SnapshotSender;
  readonly apply: Apply;
  readonly proposals: ProposalQueue;
  readonly reads: Reads;
  readonly reporter: Reporter;
  readonly clock: Clock;
  readonly tickMs: number;
  readonly maxDueTicks: number;
  readonly electionTicks: number;
  /** Whether reads use the leader lease, and therefore depend on the clock. */
  readonly isLeaseRead: boolean;
  readonly maxQueuedMessages: number;
  readonly maxUnsavedBytes: number;
  readonly unsavedRules: UnsavedRules | undefined;
  readonly hasReaders: () => boolean;
  /** Called once if the node fails. */
  readonly onFailed: (error: RaftError) => void;
}

/**
 * `failed` and `stopped` are final. While `stopping`, the loop finishes the current save and starts no new
 * work.
 */
export type LoopState = "running" | "stopping" | "stopped" | "failed";

/** Drives a RawNode until it stops or fails. */
export class Loop {
  /** Messages dropped because the queue was full, they were misaddressed, or raft rejected them. */
  droppedMessageCount = 0;
  readonly unsaved: UnsavedEntries;
  readonly #options: LoopOptions;
  readonly #messages: Queue<Message>;
  readonly #appends = new AppendQueue();
  readonly #downPeers: NodeId[] = [];
  // A snapshot from the leader, held until the state machine has applied all earlier entries.
  #heldSnapshot: Message | null = null;
  // A pending `TimeoutNow`. Raft ignores that message while a configuration change is unapplied, so the loop
  // retries it.
  #timeoutNow: { readonly message: Message; readonly commit: number } | null = null;
  // Votes received before this node's own vote was durable, by voter.
  readonly #earlyVotes = new Map<NodeId, Message>();
  /** The latest term with a known leader. */
  #ledTerm = 0;
  readonly #diskStall: DiskStallDetector;
  readonly #notices: CommitNotices;
  readonly #ticker: Ticker;
  #state: LoopState = "running";
  #failure: RaftError | null = null;
  #isScheduled = false;
  // True if this iteration has sent nothing, so blocking the event loop would delay no outgoing message.
  #isQuiet = true;
  // A single entry that was just sent is saved in the next iteration. That lets the message go out before the
  // fsync blocks the thread.
  #isHeldBack = false;
  #isDue = false;
  // The current save, including its follow-up work. Never rejects.
  #saveInFlight: Promise<void> = Promise.resolve();
  #saveStartMs = 0;
  #cancelSlowSaveTimer: (() => void) | null = null;

  constructor(options: LoopOptions) {
    this.#options = options;
    this.#messages = new Queue(options.maxQueuedMessages);
    const { raft, clock, tickMs, maxDueTicks, maxUnsavedBytes: maxBytes, unsavedRules: rules } = options;
    this.unsaved = new UnsavedEntries({ raft, appends: this.#appends, maxBytes, rules });
    this.#diskStall = new DiskStallDetector(raft, this.unsaved, options.electionTicks);
    this.#notices = new CommitNotices({
      clock,
      hasReaders: options.hasReaders,
      isUrgent: this.unsaved.needsSave,
      send: this.#transmit,
    });
    // The timer only schedules an iteration, so that received messages are stepped before ticks.
    this.#ticker = new Ticker({ clock, tickMs, maxDueCount: maxDueTicks, onDue: () => this.schedule() });
    this.schedule();
  }

  get tickedAtMs(): number {
    return this.#ticker.tickedAtMs;
  }

  get state(): LoopState {
    return this.#state;
  }

  /** Returns the error for new requests if the node has stopped or failed, otherwise null. */
  endError(): RaftError | null {
    if (this.#state === "running") return null;
    if (this.#state === "failed")
      return new RaftError("E_FATAL", "the node has failed", { cause: this.#failure });
    return new RaftError("E_STOPPED", "the node was stopped");
  }

  /** Schedules an iteration to run after the event loop has read pending input. */
  schedule(): void {
    if (this.#isScheduled || this.#state !== "running") return;
    this.#isScheduled = true;
    this.#options.clock.defer(this.#onIteration);
  }

  /** Queues a message from a peer. Drops and counts it if it is misaddressed or the queue is full. */
  step(message: Message): void {
    if (this.#state !== "running") return;
    const { raft } = this.#options;
    const isForUs = message.to === raft.id && message.from !== raft.id;
    if (isForUs && this.#messages.push(message)) this.schedule();
    else this.droppedMessageCount++;
  }

  /** Records that a peer's process has exited. Its queued messages are stepped first. */
  peerDown(id: NodeId): void {
    if (this.#state !== "running") return;
    this.#downPeers.push(id);
    this.schedule();
  }

  /** Passes an input to raft immediately. */
  input(callback: (raft: RawNode) => void): void {
    if (this.#state !== "running") return;
    try {
      callback(this.#options.raft);
      this.schedule();
    } catch (cause) {
      this.fail(cause);
    }
  }

  /** Continues after an asynchronous state machine call has settled. */
  readonly applied = (done: { readonly finish: () => void } | { readonly cause: unknown }): void => {
    if (this.#state === "failed") return;
    try {
      if ("cause" in done) throw done.cause;
      done.finish();
      this.schedule();
    } catch (cause) {
      this.fail(cause);
    }
  };

  /** Stops accepting input. Resolves when the state machine is idle, and everything that it has applied is saved. */
  async stop(): Promise<void> {
    if (this.#state === "running") this.#state = "stopping";
    this.#notices.reset();
    this.#stopWaiting();
    await this.#saveInFlight;
    if (this.#state === "stopping" && !this.#appends.isEmpty && this.unsaved.isAheadOfDisk) {
      this.#save(this.#appends.take(false));
      await this.#saveInFlight;
    }
    await this.#options.apply.settled();
    if (this.#state === "stopping") this.#state = "stopped";
  }

  /** Fails the node immediately. It sends no messages, votes or responses afterwards. */
  fail(cause: unknown): RaftError {
    const isFatal = cause instanceof RaftError && cause.code === "E_FATAL";
    const error = isFatal ? cause : fatal("the node has failed", { cause });
    if (this.#state === "failed") return error;
    this.#state = "failed";
    this.#failure = error;
    this.#notices.discard();
    this.#stopWaiting();
    this.#messages.clear();
    this.#options.onFailed(error);
    return error;
  }

  #stopWaiting(): void {
    this.#ticker.stop();
    this.#cancelSlowSaveTimer?.();
    this.#options.sender.reset();
    this.unsaved.close();
  }

  readonly #onIteration = (): void => {
    this.#isScheduled = false;
    if (this.#state !== "running") return;
    this.#isQuiet = true;
    this.#isDue = this.#isHeldBack;
    this.#options.apply.resume();
    try {
      this.#advanceLeaseClock();
      this.#stepMessages();
      this.#stepTicks();
      this.#work();
      if (this.#isDue) this.#saveRest();
    } catch (cause) {
      this.fail(cause);
    }
  };

  #stepMessages(): void {
    const held = this.#heldSnapshot;
    this.#heldSnapshot = null;
    if (held !== null) this.#stepMessage(held);
    this.#messages.drain(this.#stepMessage);
    if (this.#downPeers.length === 0) return;
    for (const id of this.#downPeers.splice(0)) this.#options.raft.reportPeerDown(id);
  }

  readonly #stepMessage = (message: Message): void => {
    if (message.type === MessageType.Prop && !this.#mayAccept(message)) {
      this.droppedMessageCount++;
      return;
    }
    const { raft, apply, sender, reporter, proposals } = this.#options;
    // Append the leader's held proposals before a forwarded one. If a lease renewal overtook entries that measure
    // earlier time, the lease would expire early.
    if (message.type === MessageType.Prop && raft.role === Role.Leader) proposals.flush(raft);
    const spool = message.type === MessageType.Snap ? message.snapshot.source?.spool : undefined;
    if (spool?.isDiscarded() === true) return;
    // Earlier entries must not be applied on top of the snapshot's configuration.
    if (message.type === MessageType.Snap && !apply.isIdle) {
      this.#heldSnapshot = message;
      return;
    }
    if (message.type === MessageType.VoteResp && this.#isEarlyVote(message)) {
      this.#earlyVotes.set(message.from, message);
      return;
    }
    reporter.metrics.receivedMessages++;
    if (raft.role === Role.Leader) this.#notices.received(message);
    else if (message.type === MessageType.App) this.#notices.appending(message.entries);
    const outcome = raft.step(message);
    if (spool !== undefined && raft.unstableSnapshot === message.snapshot) spool.claim();
    else spool?.discard();
    sender.onResponse(message);
    if (message.type === MessageType.TimeoutNow) this.#timeoutNow = { message, commit: raft.commit };
    if (outcome.ok) return;
    this.droppedMessageCount++;
    if (outcome.code === "E_FORGED") reporter.events.emit("forged", message);
  };

  // Peers can form a quorum before this node's own vote is durable. If it became leader in a term that is not
  // on its disk, it could crash, win the same term again, and write different entries at indexes it had
  // already replicated.
  #isEarlyVote({ term }: Message): boolean {
    const { raft, memory } = this.#options;
    return term === raft.term && memory.initialState().hardState.term < term;
  }

  #countEarlyVotes(): void {
    if (this.#earlyVotes.size === 0) return;
    const votes = [...this.#earlyVotes.values()];
    this.#earlyVotes.clear();
    for (const vote of votes) this.#stepMessage(vote);
  }

  // Only the leader of that term may accept a proposal that carries a term, because the sender retries it in
  // later terms.
  #mayAccept({ term }: Message): boolean {
    const { raft } = this.#options;
    return term === 0 || (term === raft.term && raft.role === Role.Leader);
  }

  // Advances the lease clock before any read is served, because the process may have been paused.
  #advanceLeaseClock(): void {
    const { raft, isLeaseRead } = this.#options;
    if (isLeaseRead) raft.elapse(this.#ticker.takePassed());
  }

  #stepTicks(): void {
    const dueCount = this.#ticker.takeDue();
    if (dueCount === 0) return;
    const { raft, reads, disk } = this.#options;
    raft.tick(dueCount);
    reads.tick(raft, dueCount);
    this.#diskStall.tick(dueCount, disk.isSaving);
  }

  // Proposals are held during a save and become one batch when the disk is free, or when the save turns out to be slow.
  #work(): void {
    const { raft, disk, apply, proposals, reads } = this.#options;
    if (!apply.isIdle) apply.work();
    reads.settle(apply.applied);
    if (!disk.isSaving || (proposals.length > 0 && this.#isPassingDisk())) proposals.flush(raft);
    else this.#holdProposals();
    reads.flush(raft);
    for (let passes = 0; this.#hasReady(); passes++) {
      if (passes === MAX_PASSES_PER_ITERATION) {
        this.schedule();
        return;
      }
      this.#pass();
    }
    if (this.#timeoutNow !== null) this.#retryTimeoutNow(this.#timeoutNow);
  }

  #hasReady(): boolean {
    if (this.#state !== "running") return false;
    this.unsaved.release();
    return this.#options.raft.hasReady();
  }

  /** Whether the current save is slow, and the node continues without it. */
  #isPassingDisk(): boolean {
    const { disk, clock } = this.#options;
    return disk.isSaving && this.unsaved.hasCapacity && clock.now() - this.#saveStartMs >= SLOW_SAVE_MS;
  }

  #holdProposals(): void {
    const { raft, proposals, clock } = this.#options;
    proposals.rejectAwaited(raft);
    if (proposals.length === 0 || this.#cancelSlowSaveTimer !== null || !this.unsaved.hasCapacity) return;
    this.#cancelSlowSaveTimer = clock.after(SLOW_SAVE_MS, () => {
      this.#cancelSlowSaveTimer = null;
      this.schedule();
    });
  }

  #retryTimeoutNow({ message, commit }: { readonly message: Message; readonly commit: number }): void {
    const { raft } = this.#options;
    const isWaiting = raft.term === message.term && raft.role === Role.Follower;
    if (isWaiting && raft.applied < commit) return;
    this.#timeoutNow = null;
    if (!isWaiting) return;
    raft.step(message);
    this.schedule();
  }

  #pass(): void {
    const { raft, apply, reads } = this.#options;
    const ready = raft.ready();
    this.#announce(ready);
    reads.onReadStates(ready.readStates);
    if (ready.messages.length > 0) this.#send(ready.messages);
    this.#appends.add(this.#isPassingDisk() ? this.#sendRejections(ready) : ready);
    this.#maybeSave();
    const { applyRequest } = ready;
    if (applyRequest !== null) {
      if (!this.#isQuiet && raft.role === Role.Leader) apply.yieldToSends();
      apply.add(applyRequest);
    }
    reads.settle(apply.applied);
  }

  /**
   * Sends the rejections of appends without waiting for the disk, and returns the rest of the Ready. A rejection promises
   * nothing, and the leader needs it to resend lost entries.
   */
  #sendRejections(ready: Ready): Ready {
    const request = ready.appendRequest;
    if (request === null || !request.responses.some(isRejectedAppend)) return ready;
    this.#send(request.responses.filter(isRejectedAppend));
    const responses = request.responses.filter((response) => !isRejectedAppend(response));
    return { ...ready, appendRequest: { ...request, responses } };
  }

  #maybeSave(): void {
    const { disk } = this.#options;
    while (!disk.isSaving && !this.#appends.isEmpty) {
      this.#isHeldBack = !this.#isQuiet && !this.#isDue && this.#appends.hasSingleEntry;
      if (this.#isHeldBack) return this.schedule();
      this.#isDue = false;
      // A blocking fsync on a hung disk would stop the node that should continue without it.
      const batch = this.#appends.take(this.#isQuiet && !this.unsaved.isOn);
      if (batch.isWritten) this.#save(batch);
      else this.#deliver(batch.responses);
    }
  }

  // A batch with nothing to write delivers its responses immediately, which may produce another Ready.
  // Schedule it now instead of waiting for a tick.
  #saveRest(): void {
    this.#maybeSave();
    if (this.#hasReady()) this.schedule();
  }

  #save(batch: AppendBatch): void {
    const { disk, clock } = this.#options;
    const startMs = (this.#saveStartMs = clock.now());
    this.#saveInFlight = disk.save(batch.save).then(
      () => this.#onSaved(batch, startMs),
      (cause) => {
        this.fail(cause);
      },
    );
  }

  #onSaved({ save, responses }: AppendBatch, startMs: number): void {
    if (this.#state === "failed") return;
    const { reporter, clock } = this.#options;
    this.#isQuiet = true;
    this.#diskStall.saved();
    try {
      reporter.saved(save.entries.length, clock.now() - startMs);
      this.#advanceLeaseClock();
      this.#storeInMemory(save);
      this.#deliver(responses);
      if (this.#state !== "running") return;
      this.#countEarlyVotes();
      this.#work();
      this.#saveRest();
    } catch (cause) {
      this.fail(cause);
    }
  }

  // Copies a durable batch into the in-memory storage, and restores the state machine if the batch has a
  // snapshot.
  #storeInMemory({ hardState, entries, snapshot }: SaveBatch): void {
    const { memory, files, apply } = this.#options;
    if (snapshot !== null) memory.applySnapshot(snapshot);
    if (hardState !== null) memory.setHardState(hardState);
    memory.append(entries);
    if (snapshot === null) return;
    apply.restore(snapshot);
    if (files !== null) releaseState(memory, files);
  }

  #deliver(responses: readonly Message[]): void {
    this.#appends.saved();
    if (responses.length === 0) return;
    const { raft } = this.#options;
    const toPeers = coalesce(responses.filter((message) => message.to !== raft.id));
    if (toPeers.length > 0) this.#send(toPeers);
    for (const message of responses) if (message.to === raft.id) raft.step(message);
    this.unsaved.onSaved();
  }

  #send(messages: readonly Message[]): void {
    const { raft } = this.#options;
    if (raft.role === Role.Follower) {
      for (const message of messages) {
        // Tag forwarded proposals with the term. etcd members also ignore messages from older terms.
        if (isLocalProposal(message, raft.id)) message.term = raft.term;
        else if (message.type === MessageType.HeartbeatResp) this.#addDiskState(message);
      }
    }
    const due = this.#notices.filter(messages);
    if (due.length > 0) this.#transmit(due);
  }

  readonly #transmit = (messages: readonly Message[]): void => {
    this.#isQuiet = false;
    this.#options.reporter.metrics.sentMessages += messages.length;
    this.#options.sender.send(messages);
  };

  /** Adds to a heartbeat response what the leader cannot learn from acknowledgements. etcd ignores both fields. */
  #addDiskState(response: Message): void {
    response.reject = this.unsaved.isThrottled;
    // Without this receipt, the leader would stop sending after a probe, or once its window of appends is full.
    if (this.#isPassingDisk()) response.index = this.#options.raft.receivedIndex;
  }

  #announce({ softState }: Ready): void {
    if (softState === null) return;
    const { raft, sender, reporter } = this.#options;
    if (softState.role !== Role.Leader) sender.reset();
    this.#notices.reset();
    if (softState.lead !== NONE && raft.term !== this.#ledTerm) {
      this.#ledTerm = raft.term;
      reporter.metrics.leaders++;
    }
    reporter.events.emit("leader", { lead: softState.lead, role: softState.role, term: raft.term });
  }
}

// Whether this follower submitted the proposal, and may therefore retry it in a later term.
function isLocalProposal({ type, from }: Message, id: NodeId): boolean {
  return type === MessageType.Prop && from === id;
}

function isRejectedAppend({ type, reject }: Message): boolean {
  return type === MessageType.AppResp && reject;
}
