// Builds Ready values, which list what the application must persist, send and apply next. A Ready is an
// immutable batch of the work that has accumulated in the core. Raft paper §5. Hot path.

import { entriesSizeBytes } from "./entry-size.ts";
import { Message, MessageType, NO_MESSAGES } from "./message.ts";
import type { Raft } from "./raft.ts";
import type { ReadState } from "./read-only.ts";
import {
  EMPTY_HARD_STATE,
  type Entry,
  type HardState,
  type NodeId,
  type Role,
  type Snapshot,
  type SoftState,
} from "./types.ts";

/** The sender of append responses in async mode. It cannot collide with an ID from the wire. */
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- deliberately no id of a member
export const APPEND_WORKER: NodeId = "append" as NodeId;
/** The sender of apply responses in async mode. It cannot collide with an ID from the wire. */
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- deliberately no id of a member
export const APPLY_WORKER: NodeId = "apply" as NodeId;

/**
 * A write for the append worker (async mode).
 *
 * Once the whole write is durable, deliver `responses` in order: step those addressed to this node and send
 * the others.
 */
export interface AppendRequest {
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | null;
  readonly responses: readonly Message[];
}

/** A batch for the apply worker (async mode). Apply `entries`, then step `response`. */
export interface ApplyRequest {
  readonly entries: readonly Entry[];
  readonly response: Message;
}

/**
 * A batch of work. In order: persist `snapshot`, `entries` and `hardState`; send `messages`; install
 * `snapshot`; apply `committedEntries`; call `advance`.
 *
 * - App, Heartbeat, Snap and all requests may be sent before or during the write. AppResp, VoteResp and
 *   PreVoteResp must wait until it is durable.
 * - Committed entries below `entries[0].index` are already durable and may be applied during the write. The
 *   others appear in both `entries` and `committedEntries`, and must be written first.
 */
export interface Ready {
  /** Null if unchanged. */
  readonly softState: SoftState | null;
  /** Null if unchanged. */
  readonly hardState: HardState | null;
  /** Entries to persist. They replace any stored entries at or above their first index. */
  readonly entries: readonly Entry[];
  /** A snapshot to persist, and to install in the state machine before applying any entries. */
  readonly snapshot: Snapshot | null;
  readonly committedEntries: readonly Entry[];
  /**
   * Messages to send, in order. Those that may be sent immediately precede those that must wait for the
   * write.
   */
  readonly messages: readonly Message[];
  readonly readStates: readonly ReadState[];
  /**
   * Whether the entries, term and vote must be fsynced before sending votes and acknowledgements, and before
   * `advance`. A change of only the commit index may be written lazily. A snapshot must always be durable.
   */
  readonly mustSync: boolean;
  /**
   * Work for the append worker (async mode only). In that mode, all of `messages` may be sent immediately.
   */
  readonly appendRequest: AppendRequest | null;
  /** Work for the apply worker (async mode only). */
  readonly applyRequest: ApplyRequest | null;
}

const NO_READ_STATES: readonly ReadState[] = Object.freeze([]);

/** Builds successive Ready values from a node's state. */
export class ReadySource {
  readonly #raft: Raft;
  readonly #isAsync: boolean;
  #role: Role;
  #lead: NodeId;
  #hardState: HardState;
  /** The most recently returned Ready. */
  lastTaken: Ready | null = null;
  // The messages that `advance` will step. Null if no Ready is outstanding.
  #stepsOnAdvance: Message[] | null = null;

  constructor(raft: Raft) {
    this.#raft = raft;
    this.#isAsync = raft.options.asyncStorageWrites;
    this.#role = raft.role;
    this.#lead = raft.lead;
    // Start from the stored term and vote, so that the first Ready persists a term that was raised during
    // startup.
    const { term, vote } = raft.options.storage.initialState().hardState;
    this.#hardState = { term, vote, commit: raft.log.committed };
  }

  /** Whether a Ready has been taken but not advanced. Always false in async mode. */
  get isOutstanding(): boolean {
    return this.#stepsOnAdvance !== null;
  }

  /** Makes the next Ready include the hard state, as if none had been persisted. */
  forgetHardState(): void {
    this.#hardState = EMPTY_HARD_STATE;
  }

  /** Returns whether `take` has any work to return. */
  hasReady(): boolean {
    const raft = this.#raft;
    const { unstable } = raft.log;
    return (
      raft.messages.length > 0 ||
      raft.messagesAfterAppend.length > 0 ||
      unstable.hasNextEntries() ||
      raft.log.hasNextCommitted(!this.#isAsync) ||
      this.#hasHardStateChanged() ||
      raft.role !== this.#role ||
      raft.lead !== this.#lead ||
      unstable.nextSnapshot() !== null ||
      raft.readStates.length > 0
    );
  }

  /** Returns all accumulated work and marks it as in progress. */
  take(): Ready {
    const raft = this.#raft;
    const { log } = raft;
    const entries = log.unstable.nextEntries();
    const snapshot = log.unstable.nextSnapshot();
    const committedEntries = log.nextCommitted(!this.#isAsync);
    const mustSync =
      entries.length > 0 || raft.term !== this.#hardState.term || raft.vote !== this.#hardState.vote;
    const softState = this.#takeSoftState();
    const hardState = this.#takeHardState();
    const immediate = raft.messages;
    const waiting = raft.messagesAfterAppend;
    const readStates = raft.readStates.length === 0 ? NO_READ_STATES : raft.readStates;
    // Start new arrays, so that later messages do not modify this Ready.
    if (immediate.length > 0) raft.messages = [];
    if (waiting.length > 0) raft.messagesAfterAppend = [];
    if (readStates.length > 0) raft.readStates = [];

    let messages: readonly Message[] = immediate.length === 0 ? NO_MESSAGES : immediate;
    let appendRequest: AppendRequest | null = null;
    let applyRequest: ApplyRequest | null = null;
    if (this.#isAsync) {
      appendRequest = this.#appendRequest(hardState, entries, snapshot, waiting);
      if (committedEntries.length > 0) {
        applyRequest = { entries: committedEntries, response: applyResponse(raft.id, committedEntries) };
      }
    } else {
      messages = this.#scheduleAdvance(messages, waiting, snapshot, committedEntries);
    }

    log.unstable.acceptInProgress();
    const lastCommitted = committedEntries.at(-1);
    if (lastCommitted !== undefined) {
      log.acceptApplying(lastCommitted.index, entriesSizeBytes(committedEntries), !this.#isAsync);
    }
    const ready: Ready = {
      softState,
      hardState,
      entries,
      snapshot,
      committedEntries,
      messages,
      readStates,
      mustSync,
      appendRequest,
      applyRequest,
    };
    this.lastTaken = ready;
    return ready;
  }

  /** Notifies the core that the last Ready has been processed. */
  advance(): void {
    const steps = this.#stepsOnAdvance ?? NO_MESSAGES;
    this.#stepsOnAdvance = null;
    this.lastTaken = null;
    for (const message of steps) this.#raft.step(message);
  }

  /**
   * Splits the messages that wait for the write. Those for peers are added to the Ready, and those for this
   * node are saved for `advance`.
   */
  #scheduleAdvance(
    immediate: readonly Message[],
    waiting: readonly Message[],
    snapshot: Snapshot | null,
    committedEntries: readonly Entry[],
  ): readonly Message[] {
    const steps: Message[] = [];
    let toPeers: Message[] | null = null;
    for (const message of waiting) {
      if (message.to === this.#raft.id) steps.push(message);
      else if (toPeers === null) toPeers = [message];
      else toPeers.push(message);
    }
    if (this.#isAppendResponseNeeded(snapshot)) steps.push(this.#appendResponse(snapshot));
    if (committedEntries.length > 0) steps.push(applyResponse(this.#raft.id, committedEntries));
    this.#stepsOnAdvance = steps;
    if (toPeers === null) return immediate;
    return immediate.length === 0 ? toPeers : immediate.concat(toPeers);
  }

  #appendRequest(
    hardState: HardState | null,
    entries: readonly Entry[],
    snapshot: Snapshot | null,
    waiting: readonly Message[],
  ): AppendRequest | null {
    if (hardState === null && entries.length === 0 && snapshot === null && waiting.length === 0) return null;
    const isResponseNeeded = this.#isAppendResponseNeeded(snapshot);
    // Unlike a spread, `toSpliced` reserves no spare capacity.
    const responses = isResponseNeeded
      ? waiting.toSpliced(waiting.length, 0, this.#appendResponse(snapshot))
      : [...waiting];
    return { hardState, entries, snapshot, responses };
  }

  #isAppendResponseNeeded(snapshot: Snapshot | null): boolean {
    return this.#raft.log.unstable.length > 0 || snapshot !== null;
  }

  /**
   * Creates the response that marks the current log as stable. Its index is ignored if the term changes
   * before it is stepped.
   */
  #appendResponse(snapshot: Snapshot | null): Message {
    const raft = this.#raft;
    const response = new Message(MessageType.StorageAppendResp, raft.id, APPEND_WORKER, raft.term);
    if (raft.log.unstable.length > 0) {
      response.index = raft.log.lastIndex;
      response.logTerm = raft.log.lastTerm;
    }
    if (snapshot !== null) response.snapshot = snapshot;
    return response;
  }

  #takeSoftState(): SoftState | null {
    const { role, lead } = this.#raft;
    if (role === this.#role && lead === this.#lead) return null;
    this.#role = role;
    this.#lead = lead;
    return { role, lead };
  }

  #takeHardState(): HardState | null {
    if (!this.#hasHardStateChanged()) return null;
    const { term, vote, log } = this.#raft;
    this.#hardState = { term, vote, commit: log.committed };
    return this.#hardState;
  }

  #hasHardStateChanged(): boolean {
    const { term, vote, log } = this.#raft;
    const { commit } = this.#hardState;
    return log.committed !== commit || term !== this.#hardState.term || vote !== this.#hardState.vote;
  }
}

/** Creates the message that reports to node `id` that `entries` have been applied. */
export function applyResponse(id: NodeId, entries: readonly Entry[]): Message {
  const response = new Message(MessageType.StorageApplyResp, id, APPLY_WORKER);
  response.entries = entries;
  return response;
}
