// Deduplicates commands, so that each is applied once however often it is sent (Ongaro's thesis §6.3).
//
// Each process run of a member opens a session and numbers its commands. Every command also carries the lowest
// number that the process still waits for, so the session keeps only the outcomes of commands in flight.
// Retries by the application outlive a session, and use a separate table of recent request IDs. Format 1 evicts
// the oldest IDs by count and size. Format 2 evicts only IDs that the leader has released (see retry-window.ts).
// Format 3 also rejects an ID that is used again for another command.
//
// This state is replicated. Changing a limit or a rule changes which commands are applied, and therefore needs a
// new format version.

import { advanceWindow, type OutcomeWindow } from "@kv/shared/outcome-window";
import type { NodeId } from "../types.ts";
import { BUSY, lengthOf, REUSED, type Outcome } from "./outcome.ts";

const MAX_REQUEST_COUNT = 65_536;
/** The limit for request IDs and their outcomes, in UTF-16 code units. */
const MAX_REQUEST_LENGTH = 8 * 1024 * 1024;
/** At these limits, a table of unreleased IDs rejects new ones. */
const FULL_REQUEST_COUNT = 1_048_576;
const FULL_REQUEST_LENGTH = 64 * 1024 * 1024;

/** Counts request IDs in the order of their arrival, from the oldest one at the upgrade to format 2. */
export interface Retention {
  evicted: number;
  released: number;
}

/** The session of a member's latest process run. */
export interface Session extends OutcomeWindow<Outcome> {
  /** Counts the member's sessions. Commands from earlier ones are ignored. */
  readonly epoch: number;
  /** A random number by which the process recognizes its own session. */
  readonly nonce: number;
  /** The newest format that the process supports. */
  readonly format: number;
}

/** What the cluster remembers for a request ID. */
export interface AppliedRequest {
  readonly outcome: Outcome;
  /** The command's checksum, or null if it was sent before format 3. */
  readonly checksum: number | null;
}

/** Identifies a command. */
export interface CommandId {
  readonly nodeId: NodeId;
  readonly epoch: number;
  readonly sequence: number;
  readonly firstPending: number;
  readonly requestId: string | null;
}

/** The sessions of all members, and the recent request IDs. */
export class Sessions {
  readonly byMember: Map<NodeId, Session> = new Map();
  /** By request ID, oldest first. */
  readonly requests: Map<string, AppliedRequest> = new Map();
  // One iterator serves all evictions, because a new one would have to skip the deleted entries.
  readonly #oldest = this.requests.entries();
  #requestLength = 0;
  /** The format whose rules apply to the next entry. It never decreases. */
  format = 1;
  /** The latest time in any entry, or 0 before format 3. */
  timeMs = 0;
  /** Null in format 1. */
  retention: Retention | null = null;
  /** See `StoredMembership.firstNonce`. Undefined before the first session, and null if a snapshot omitted it. */
  firstNonce: number | null | undefined;

  /** The size of the request table, as a fraction of the size at which it evicts. */
  get load(): number {
    return Math.max(this.requests.size / MAX_REQUEST_COUNT, this.#requestLength / MAX_REQUEST_LENGTH);
  }

  /** Opens a session if `epoch` is the member's next one. A delayed or duplicated request therefore fails. */
  open(nodeId: NodeId, epoch: number, nonce: number, format = 1): boolean {
    if (epoch !== (this.byMember.get(nodeId)?.epoch ?? 0) + 1) return false;
    if (this.firstNonce === undefined) this.firstNonce = nonce;
    this.byMember.set(nodeId, { epoch, nonce, firstPending: 0, format, outcomes: new Map() });
    return true;
  }

  /** Executes a command unless it is a duplicate. Returns its outcome, or null if no caller waits for it. */
  execute(
    { nodeId, epoch, sequence, firstPending, requestId }: CommandId,
    run: () => Outcome,
    checksum: number | null = null,
  ): Outcome | null {
    const session = this.byMember.get(nodeId);
    if (session?.epoch !== epoch || sequence < session.firstPending || session.outcomes.has(sequence))
      return null;
    advanceWindow(session, firstPending);
    const outcome = requestId === null ? run() : this.#executeRequest(requestId, checksum, run);
    session.outcomes.set(sequence, outcome);
    return outcome;
  }

  /** Records a request's outcome, and evicts the oldest requests beyond the limits. The newest always stays. */
  remember(requestId: string, outcome: Outcome, checksum: number | null = null): void {
    this.requests.set(requestId, { outcome, checksum });
    this.#requestLength += requestId.length + lengthOf(outcome);
    this.#evict();
  }

  /** Allows the eviction of the first `count` request IDs. The first call upgrades to format 2. */
  release(count: number): void {
    this.format = Math.max(this.format, 2);
    this.retention ??= { evicted: 0, released: 0 };
    this.retention.released = Math.max(this.retention.released, count);
    this.#evict();
  }

  #executeRequest(requestId: string, checksum: number | null, run: () => Outcome): Outcome {
    const first = this.requests.get(requestId);
    if (first !== undefined) {
      const isReused = first.checksum !== null && checksum !== null && first.checksum !== checksum;
      return isReused ? REUSED : first.outcome;
    }
    if (this.#isFull()) return BUSY;
    const outcome = run();
    this.remember(requestId, outcome, checksum);
    return outcome;
  }

  #isFull(): boolean {
    const { requests, retention } = this;
    if (retention === null || retention.evicted < retention.released) return false;
    return requests.size >= FULL_REQUEST_COUNT || this.#requestLength >= FULL_REQUEST_LENGTH;
  }

  #evict(): void {
    const { requests, retention } = this;
    while (this.load > 1 && requests.size > 1) {
      if (retention !== null) {
        if (retention.evicted >= retention.released) return;
        retention.evicted++;
      }
      const [id, evicted] = this.#oldest.next().value!;
      requests.delete(id);
      this.#requestLength -= id.length + lengthOf(evicted.outcome);
    }
  }
}
