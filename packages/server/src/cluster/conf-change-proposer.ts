// Changes of who belongs to the cluster: proposed here, decided when applied. While there is no leader they wait, and
// what is lost with a leader is proposed again, by the rule of `Proposals`: in the log in its term, or not at all. They go
// one at a time, because the leader makes nothing of a change that comes before the last one is applied.

import { ConfChangeType, type ConfChange, type NodeId } from "@kv/raft";
import type { SubmitOutcome } from "@kv/raft/node";
import type { ConfChangeOutcome } from "../replica/applier.ts";
import { type IdGenerator, idToHex } from "../requests/id-generator.ts";
import { encodeMemberContext } from "./member.ts";
import { MemberError, type Member } from "../server-api.ts";

/** Instead of a term, for a change that is in no log yet. Terms begin at 1. */
const IN_NO_TERM = 0;

/** Short beside an election, and no work beside what a heartbeat takes. */
const RETRY_MS = 100;

/** Long beside what a change takes, and short beside the patience of who waits. */
const REPEAT_MS = 1_500;

export interface MembershipDeps {
  readonly ids: IdGenerator;
  readonly timeoutMs: number;
  /** Proposes in the present term or not at all. */
  readonly submit: (change: ConfChange) => SubmitOutcome;
  /** The present term of raft. */
  readonly term: () => number;
  /** Calls back once after a delay, unless the returned function is called. */
  readonly after: (delayMs: number, callback: () => void) => () => void;
}

interface Waiting {
  readonly change: ConfChange;
  readonly settle: (outcome: ConfChangeOutcome) => void;
  sentIn: number;
}

/** Proposed configuration changes of this member that wait to be applied. */
export class Membership {
  /** By the id in hex, as configuration changes print it. */
  readonly #waiting = new Map<string, Waiting>();
  readonly #deps: MembershipDeps;
  #stopped = false;

  constructor(deps: MembershipDeps) {
    this.#deps = deps;
  }

  /**
   * Proposes a change and waits until it is applied here.
   *
   * @throws {MemberError} why it was refused; `E_TIMEOUT` when its outcome is unknown.
   */
  change(type: ConfChangeType, nodeId: NodeId, member: Member | null): Promise<void> {
    if (this.#stopped) return Promise.reject(stoppedError());
    const suffix = this.#deps.ids.nextSuffix();
    const id = idToHex(this.#deps.ids.high(suffix), suffix % 2 ** 32);
    const change = { id, type, nodeId, context: member === null ? null : encodeMemberContext(member) };
    return new Promise((resolve, reject) => {
      const cancel = this.#deps.after(this.#deps.timeoutMs, () =>
        this.settle(id, new MemberError("E_TIMEOUT", "etcdserver: request timed out")),
      );
      const settle = (outcome: ConfChangeOutcome): void => {
        cancel();
        if (outcome === null) resolve();
        else reject(outcome);
      };
      const waiting = { change, settle, sentIn: IN_NO_TERM };
      this.#waiting.set(id, waiting);
      if (this.#waiting.size === 1) this.#submit(waiting);
    });
  }

  /** Answers who waits for a change, if somebody here does. */
  settle(id: string, outcome: ConfChangeOutcome): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    waiting?.settle(outcome);
    // From inside the loop nothing can be proposed; in the next turn it can.
    if (waiting !== undefined && this.#waiting.size > 0) this.#deps.after(0, () => this.#submitFirst(1));
  }

  /** An entry of `term` was applied, the first one: what was proposed in older terms and still waits is lost. */
  termBegan(term: number): void {
    this.#submitFirst(term);
  }

  /** The driver gives back what it has not proposed. */
  returned(changes: readonly ConfChange[]): void {
    for (const { id } of changes) {
      const waiting = this.#waiting.get(id);
      if (waiting !== undefined) this.#submitLater(waiting);
    }
  }

  /** A snapshot has taken the place of entries up to `term`: what was proposed until then may be in it. */
  replacedThrough(term: number): void {
    for (const waiting of this.#waiting.values())
      if (waiting.sentIn !== IN_NO_TERM && waiting.sentIn <= term) waiting.sentIn = Number.POSITIVE_INFINITY;
  }

  /** Answers everyone who waits that the server stops. */
  stop(): void {
    this.#stopped = true;
    for (const id of this.#waiting.keys()) this.settle(id, stoppedError());
  }

  /** Proposes the one whose turn it is, unless it was sent in `term` or later. */
  #submitFirst(term: number): void {
    const [first] = this.#waiting.values();
    if (first !== undefined && first.sentIn < term) this.#submit(first);
  }

  #submit(waiting: Waiting): void {
    if (this.#deps.submit(waiting.change) !== "ok") {
      this.#submitLater(waiting);
      return;
    }
    waiting.sentIn = this.#deps.term();
    if (waiting.change.type !== ConfChangeType.UpdateNode) this.#repeat(waiting, waiting.sentIn);
  }

  /**
   * A leader makes nothing of a change either while it has not applied what it found in its log when it was elected, and
   * tells nobody. An id is added once and removed once, whoever asks how often, so these may be asked for again; addresses
   * may have been changed by somebody else meanwhile.
   */
  #repeat(waiting: Waiting, sentIn: number): void {
    this.#deps.after(REPEAT_MS, () => {
      const isOwed = this.#waiting.get(waiting.change.id) === waiting && waiting.sentIn === sentIn;
      if (isOwed) this.#submit(waiting);
    });
  }

  /** There is no leader, or it takes nothing at the moment. */
  #submitLater(waiting: Waiting): void {
    waiting.sentIn = IN_NO_TERM;
    this.#deps.after(RETRY_MS, () => {
      const isOwed = this.#waiting.get(waiting.change.id) === waiting && waiting.sentIn === IN_NO_TERM;
      if (isOwed) this.#submit(waiting);
    });
  }
}

function stoppedError(): MemberError {
  return new MemberError("E_STOPPED", "etcdserver: server stopped");
}
