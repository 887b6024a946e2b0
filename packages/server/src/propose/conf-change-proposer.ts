// Proposes conf changes and waits until they are applied. A change waits while there is no leader. A change
// lost with a leader is proposed again, by the same rule as in `Proposals`: it enters the log in the term it
// was sent in, or never. Changes are serialized, because the leader drops one while another is pending.

import { ConfChangeType, type ConfChange, type NodeId } from "@kv/raft";
import type { SubmitOutcome } from "@kv/raft/node";
import { type IdGenerator, idToHex } from "./id-generator.ts";
import { MemberError } from "../api/server-api.ts";

/** The `sentIn` of a change that is not in any log yet. Terms start at 1. */
const NOT_SENT = 0;

/** The retry delay while no leader accepts the change. It is much shorter than an election. */
const RETRY_MS = 100;

/**
 * The delay before a pending change is sent again. It is longer than a conf change normally takes, and
 * shorter than the caller's timeout.
 */
const REPEAT_MS = 1_500;

export interface ConfChangeProposerDeps {
  readonly ids: IdGenerator;
  readonly timeoutMs: number;
  /** Proposes in the current term or not at all. */
  readonly submit: (change: ConfChange) => SubmitOutcome;
  /** Raft's current term. */
  readonly term: () => number;
  /** Sets a timer and returns a function that cancels it. */
  readonly after: (delayMs: number, callback: () => void) => () => void;
}

/**
 * Runs before each proposal of a change. Returns null if the caller's checks still hold. Otherwise the change
 * is retried after the promise resolves, or fails if it rejects.
 */
export type Recheck = () => Promise<void> | null;

interface PendingChange {
  readonly recheck: Recheck | undefined;
  readonly change: ConfChange;
  readonly settle: (outcome: ConfChangeOutcome) => void;
  sentIn: number;
}

/** This member's pending conf changes. */
export class ConfChangeProposer {
  /** Keyed by the request ID in hex, as in `ConfChange.id`. */
  readonly #pending = new Map<string, PendingChange>();
  readonly #deps: ConfChangeProposerDeps;
  #stopped = false;

  constructor(deps: ConfChangeProposerDeps) {
    this.#deps = deps;
  }

  /**
   * Proposes a change and waits until this member has applied it.
   *
   * @throws {MemberError} if the change is rejected; `E_TIMEOUT` if its outcome is unknown.
   */
  change(type: ConfChangeType, nodeId: NodeId, context: Uint8Array | null, recheck?: Recheck): Promise<void> {
    if (this.#stopped) return Promise.reject(stoppedError());
    const suffix = this.#deps.ids.nextSuffix();
    const id = idToHex(this.#deps.ids.high(suffix), suffix % 2 ** 32);
    const change = { id, type, nodeId, context };
    return new Promise((resolve, reject) => {
      const cancel = this.#deps.after(this.#deps.timeoutMs, () =>
        this.settle(id, new MemberError("E_TIMEOUT", "etcdserver: request timed out")),
      );
      const settle = (outcome: ConfChangeOutcome): void => {
        cancel();
        if (outcome === null) resolve();
        else reject(outcome);
      };
      const pending = { change, recheck, settle, sentIn: NOT_SENT };
      this.#pending.set(id, pending);
      if (this.#pending.size === 1) this.#submit(pending);
    });
  }

  /** Completes the change, if this member proposed it. */
  settle(id: string, outcome: ConfChangeOutcome): void {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    pending?.settle(outcome);
    // Deferred, because raft accepts no proposal from inside its loop.
    if (pending !== undefined && this.#pending.size > 0) this.#deps.after(0, () => this.#submitFirst(1));
  }

  /** Called when the first entry of `term` is applied: pending changes from older terms are lost. */
  termBegan(term: number): void {
    this.#submitFirst(term);
  }

  /** Retries changes that the raft node returned without proposing them. */
  returned(changes: readonly ConfChange[]): void {
    for (const { id } of changes) {
      const pending = this.#pending.get(id);
      if (pending !== undefined) this.#submitLater(pending);
    }
  }

  /** Called when a snapshot replaces entries up to `term`. Changes that it may contain are not retried. */
  replacedThrough(term: number): void {
    for (const pending of this.#pending.values())
      if (pending.sentIn !== NOT_SENT && pending.sentIn <= term) pending.sentIn = Number.POSITIVE_INFINITY;
  }

  /** Rejects all pending changes with `E_STOPPED`. */
  stop(): void {
    this.#stopped = true;
    for (const id of this.#pending.keys()) this.settle(id, stoppedError());
  }

  /** Proposes the oldest pending change, unless it was sent in `term` or later. */
  #submitFirst(term: number): void {
    const [first] = this.#pending.values();
    if (first !== undefined && first.sentIn < term) this.#submit(first);
  }

  #submit(pending: PendingChange): void {
    const rechecked = pending.recheck?.();
    if (rechecked) {
      rechecked.then(
        () => this.#submitLater(pending),
        (error: MemberError) => this.settle(pending.change.id, error),
      );
      return;
    }
    if (this.#deps.submit(pending.change) !== "ok") {
      this.#submitLater(pending);
      return;
    }
    pending.sentIn = this.#deps.term();
    if (pending.change.type !== ConfChangeType.UpdateNode) this.#repeat(pending, pending.sentIn);
  }

  /**
   * Proposes a change again after a delay, because a new leader silently drops conf changes until it has
   * applied its log. Additions and removals are idempotent. Updates are not repeated: they could undo a later
   * update.
   */
  #repeat(pending: PendingChange, sentIn: number): void {
    this.#deps.after(REPEAT_MS, () => {
      const isStillPending = this.#pending.get(pending.change.id) === pending && pending.sentIn === sentIn;
      if (isStillPending) this.#submit(pending);
    });
  }

  /** Retries a change while there is no leader, or the leader accepts no proposals. */
  #submitLater(pending: PendingChange): void {
    pending.sentIn = NOT_SENT;
    this.#deps.after(RETRY_MS, () => {
      const isStillPending = this.#pending.get(pending.change.id) === pending && pending.sentIn === NOT_SENT;
      if (isStillPending) this.#submit(pending);
    });
  }
}

function stoppedError(): MemberError {
  return new MemberError("E_STOPPED", "etcdserver: server stopped");
}

/** The result of an applied conf change: the reason for its rejection, or null on success. */
export type ConfChangeOutcome = MemberError | null;
