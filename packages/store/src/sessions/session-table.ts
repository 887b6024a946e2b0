// Remembers the outcomes of clients' writes, so that a repeated write is applied once (Ongaro's thesis §6.3). Hot path.
//
// The table never rejects a write for lack of space. It forgets instead, least recently used first:
//
// 1. If the outcomes exceed their limit, a session loses its outcomes but keeps their numbers. Large outcomes have a
//    limit of their own, so that a few of them cannot displace all others.
// 2. If the sessions exceed theirs, or one is idle, a session ends, and `horizon` moves past its last write.
//
// A write carries a position that its client had seen before it first sent the write. Each copy of it is therefore applied
// at a later position. If the horizon has not passed the client's position, no copy can have been forgotten.
//
// This state is replicated. Changing a limit or a rule changes which writes are applied, and needs a new feature level.

import { assert } from "@kv/shared/assert";
import { flatCopy } from "@kv/shared/flat-string";
import { advanceWindow, type OutcomeWindow } from "@kv/shared/outcome-window";
import { LinkedList, type Linked } from "../history/linked-list.ts";

/** The lowest feature level that has the table. */
export const SESSIONS_LEVEL = 4;

export const SESSION_LIMITS: Readonly<Record<"idleMs" | "sessionBytes" | "outcomeBytes", number>> = {
  idleMs: 10 * 60_000,
  sessionBytes: 8 * 1024 * 1024,
  /** For the small outcomes, and again for the large ones. */
  outcomeBytes: 8 * 1024 * 1024,
};

/** The estimated memory of a session without its texts, and of each of its numbers. */
const SESSION_BYTES = 384;
const NUMBER_BYTES = 64;

const SMALL_OUTCOME_MAX_BYTES = 4_096;

/** One step of the clock counts for at most this, so that a jump of the leader's clock ends no session. */
const CLOCK_STEP_MAX_MS = 1_000;

/** Identifies a write, and says who sent it. */
export interface WriteId {
  readonly session: string;
  readonly number: number;
  /** The lowest number that the client still waits for. It is at most `number`. */
  readonly firstPending: number;
  /** A position that the client had seen before it first sent the write, or null for a bare ID. */
  readonly since: number | null;
  /** The user's name, "" for a guest, or null while authentication is disabled. */
  readonly user: string | null;
  /** Checksums of the request's head and body. The second is null if the body is not compared. */
  readonly headSum: number;
  readonly bodySum: number | null;
}

/** The outcome of a write, which the table does not interpret. `toString` returns its form in snapshots. */
export interface OutcomeContent {
  toString(): string;
}

export interface StoredOutcome extends Pick<WriteId, "headSum" | "bodySum"> {
  readonly sizeBytes: number;
  readonly content: OutcomeContent;
}

/**
 * Why a write must not be applied, if the table has no outcome for it.
 *
 * - `conflict`: the session is another user's, or the number is another request's.
 * - `forgotten`: the write has been applied and its outcome dropped, or its client has stopped waiting for it.
 * - `outdated`: its position is behind the horizon or from another history, so it may have been applied.
 */
export type Obstacle = "conflict" | "forgotten" | "outdated";

/** A session as a snapshot has it. A null outcome has been dropped. */
export interface SavedSession {
  readonly id: string;
  readonly owner: string | null;
  /** The table's horizon when the session began. An earlier session with its ID ended before that. */
  readonly horizon: number;
  /** The table's position and clock after the last write. */
  readonly position: number;
  readonly clockMs: number;
  readonly firstPending: number;
  readonly outcomes: Iterable<readonly [number, StoredOutcome | null]>;
}

/** The table as a snapshot has it. The sessions are in the order of their last writes. */
export interface SavedSessions {
  readonly position: number;
  readonly horizon: number;
  readonly clockMs: number;
  /** The leader's time at the last step of the clock, in Unix milliseconds. */
  readonly steppedAtMs: number;
  readonly sessions: readonly SavedSession[];
}

interface Session extends OutcomeWindow<StoredOutcome | null>, Linked<Session> {
  readonly id: string;
  owner: string | null;
  readonly horizon: number;
  position: number;
  clockMs: number;
  /** When this process applied the last write, or null if it is from a snapshot. It is not replicated. */
  localMs: number | null;
}

/** The small outcomes, or the large ones. */
interface Pool {
  sizeBytes: number;
  /** No session with an earlier last write has an outcome in the pool. */
  oldest: Session | null;
}

export const NO_SESSIONS: SavedSessions = {
  position: 0,
  horizon: 0,
  clockMs: 0,
  steppedAtMs: 0,
  sessions: [],
};

/** The sessions of all clients. */
export class SessionTable {
  /** The `localMs` of the session that has moved the horizon last. It is not replicated. */
  horizonLocalMs: number | null = null;
  readonly #byId = new Map<string, Session>();
  /** Ordered by `position`, which is above `#horizon` for all. */
  #byUse = new LinkedList<Session>();
  readonly #pools: readonly [small: Pool, large: Pool] = [
    { sizeBytes: 0, oldest: null },
    { sizeBytes: 0, oldest: null },
  ];
  #position = 0;
  /** Invariant: at most `#position`, and at least the position of every write of an ended session. */
  #horizon = 0;
  /** Runs only while there are sessions. */
  #clockMs = 0;
  #steppedAtMs = 0;
  #sessionBytes = 0;

  /** Rises with each recorded outcome, and never falls. */
  get position(): number {
    return this.#position;
  }

  /** The number of sessions. */
  get size(): number {
    return this.#byId.size;
  }

  /** Estimated memory. It is at most the sum of the limits. */
  get sizeBytes(): number {
    return this.#sessionBytes + this.#pools[0].sizeBytes + this.#pools[1].sizeBytes;
  }

  /** Returns the outcome of an earlier copy of a write, or an obstacle, or null if the write may be applied. */
  find({ session: id, number, since, user, headSum, bodySum }: WriteId): StoredOutcome | Obstacle | null {
    const session = this.#byId.get(id);
    if (session !== undefined) {
      if (differs(session.owner, user)) return "conflict";
      const outcome = session.outcomes.get(number);
      if (number < session.firstPending || outcome === null) return "forgotten";
      if (outcome !== undefined)
        return outcome.headSum !== headSum || differs(outcome.bodySum, bodySum) ? "conflict" : outcome;
    }
    const horizon = session?.horizon ?? this.#horizon;
    return since === null || (since >= horizon && since <= this.#position) ? null : "outdated";
  }

  /** Records the outcome of a write for which `find` has returned null. `localMs` is a monotonic time of this process. */
  record(write: WriteId, content: OutcomeContent, sizeBytes: number, localMs: number): void {
    const { session: id, number, firstPending, user, headSum, bodySum } = write;
    let session = this.#byId.get(id);
    if (session === undefined)
      session = this.#open({ id, owner: user, horizon: this.#horizon, firstPending });
    else this.#unlink(session);
    if (session.owner === null && user !== null) {
      session.owner = user;
      this.#sessionBytes += 2 * user.length;
    }
    session.position = ++this.#position;
    session.clockMs = this.#clockMs;
    session.localMs = localMs;
    this.#link(session);
    advanceWindow(session, firstPending, this.#release);
    this.#add(session, number, { headSum, bodySum, sizeBytes, content });
    while (this.#sessionBytes > SESSION_LIMITS.sessionBytes) this.#endOldest();
    const pool = this.#poolOf(sizeBytes);
    while (pool.sizeBytes > SESSION_LIMITS.outcomeBytes) this.#dropOldestOutcomes(pool);
  }

  /** Ends the idle sessions. `leaderMs` is the leader's Unix time, replicated through the raft log. */
  advanceClock(leaderMs: number): void {
    if (this.#byId.size === 0) return;
    this.#clockMs += Math.min(Math.max(leaderMs - this.#steppedAtMs, 0), CLOCK_STEP_MAX_MS);
    this.#steppedAtMs = leaderMs;
    while ((this.#byUse.first?.clockMs ?? Infinity) + SESSION_LIMITS.idleMs < this.#clockMs)
      this.#endOldest();
  }

  /** Returns a copy that later writes do not change. */
  save(): SavedSessions {
    const sessions: SavedSession[] = [];
    for (let session = this.#byUse.first; session !== null; session = session.next) {
      const { id, owner, horizon, position, clockMs, firstPending, outcomes } = session;
      sessions.push({ id, owner, horizon, position, clockMs, firstPending, outcomes: [...outcomes] });
    }
    const [position, horizon] = [this.#position, this.#horizon];
    return { position, horizon, clockMs: this.#clockMs, steppedAtMs: this.#steppedAtMs, sessions };
  }

  /** Like `save`, with every outcome dropped. Such a table applies and skips the same writes, and holds no value. */
  saveWithoutOutcomes(): SavedSessions {
    const saved = this.save();
    const sessions = saved.sessions.map((session) => ({
      ...session,
      outcomes: Array.from(session.outcomes, ([number]) => [number, null] as const),
    }));
    return { ...saved, sessions };
  }

  /** Returns a table without sessions, for which every earlier position is outdated. Its position is at least `floor`. */
  saveEnded(floor: number = 0): SavedSessions {
    const position = Math.max(this.#position + 1, floor);
    return { ...NO_SESSIONS, position, horizon: position };
  }

  /** Replaces the content. */
  load({ position, horizon, clockMs, steppedAtMs, sessions }: SavedSessions): void {
    this.#byId.clear();
    this.#byUse = new LinkedList();
    this.horizonLocalMs = null;
    this.#sessionBytes = 0;
    for (const pool of this.#pools) Object.assign(pool, { sizeBytes: 0, oldest: null });
    [this.#position, this.#horizon, this.#clockMs, this.#steppedAtMs] = [
      position,
      horizon,
      clockMs,
      steppedAtMs,
    ];
    for (const saved of sessions) {
      const session = this.#open(saved);
      session.position = saved.position;
      session.clockMs = saved.clockMs;
      this.#link(session);
      for (const [number, outcome] of saved.outcomes) this.#add(session, number, outcome);
    }
  }

  /** Throws if an invariant is violated. For tests. */
  checkInvariants(): void {
    let [position, count, sessionBytes] = [this.#horizon, 0, 0];
    for (let session = this.#byUse.first; session !== null; session = session.next) {
      assert(session.position > position, "sessions are ordered by position, above the horizon");
      assert(this.#byId.get(session.id) === session, "each session is found by its ID");
      position = session.position;
      count++;
      sessionBytes += bytesOf(session) + NUMBER_BYTES * session.outcomes.size;
      for (const number of session.outcomes.keys())
        assert(number >= session.firstPending, "a session keeps only the numbers that are pending");
    }
    assert(position <= this.#position && count === this.#byId.size, "the table has exactly its sessions");
    assert(sessionBytes === this.#sessionBytes, "the size of the sessions is exact");
    assert(sessionBytes <= SESSION_LIMITS.sessionBytes, "the sessions are within their limit");
    for (const pool of this.#pools) {
      let sizeBytes = 0;
      for (let session = pool.oldest; session !== null; session = session.next)
        for (const outcome of session.outcomes.values())
          if (outcome !== null && this.#poolOf(outcome.sizeBytes) === pool) sizeBytes += outcome.sizeBytes;
      assert(sizeBytes === pool.sizeBytes, "a pool has exactly the outcomes from its oldest session on");
      assert(sizeBytes <= SESSION_LIMITS.outcomeBytes, "the outcomes are within their limit");
    }
  }

  #open({
    id,
    owner,
    horizon,
    firstPending,
  }: Pick<Session, "id" | "owner" | "horizon" | "firstPending">): Session {
    const session: Session = {
      // A slice of a request would retain all of its headers.
      id: flatCopy(id),
      owner,
      horizon,
      firstPending,
      outcomes: new Map(),
      position: 0,
      clockMs: 0,
      localMs: null,
      previous: null,
      next: null,
    };
    this.#byId.set(session.id, session);
    this.#sessionBytes += bytesOf(session);
    return session;
  }

  #add(session: Session, number: number, outcome: StoredOutcome | null): void {
    session.outcomes.set(number, outcome);
    this.#sessionBytes += NUMBER_BYTES;
    if (outcome !== null) this.#poolOf(outcome.sizeBytes).sizeBytes += outcome.sizeBytes;
  }

  readonly #release = (outcome: StoredOutcome | null): void => {
    this.#sessionBytes -= NUMBER_BYTES;
    if (outcome !== null) this.#poolOf(outcome.sizeBytes).sizeBytes -= outcome.sizeBytes;
  };

  #poolOf(sizeBytes: number): Pool {
    return this.#pools[sizeBytes <= SMALL_OUTCOME_MAX_BYTES ? 0 : 1];
  }

  #link(session: Session): void {
    this.#byUse.push(session);
    for (const pool of this.#pools) pool.oldest ??= session;
  }

  #unlink(session: Session): void {
    for (const pool of this.#pools) if (pool.oldest === session) pool.oldest = session.next;
    this.#byUse.remove(session);
  }

  #dropOldestOutcomes(pool: Pool): void {
    const session = pool.oldest;
    assert(session !== null, "each outcome belongs to a session");
    for (const [number, outcome] of session.outcomes) {
      if (outcome === null || this.#poolOf(outcome.sizeBytes) !== pool) continue;
      pool.sizeBytes -= outcome.sizeBytes;
      session.outcomes.set(number, null);
    }
    pool.oldest = session.next;
  }

  #endOldest(): void {
    const session = this.#byUse.first;
    assert(session !== null, "an empty table is within its limits");
    this.#unlink(session);
    this.#byId.delete(session.id);
    for (const outcome of session.outcomes.values()) this.#release(outcome);
    this.#sessionBytes -= bytesOf(session);
    this.#horizon = session.position;
    this.horizonLocalMs = session.localMs;
  }
}

/** Null matches any value. */
function differs<T>(stored: T | null, given: T | null): boolean {
  return stored !== null && given !== null && stored !== given;
}

function bytesOf({ id, owner }: Session): number {
  return SESSION_BYTES + id.length + 2 * (owner?.length ?? 0);
}
