// Counts simulation events. The tests fail if any counter stays at 0, because a fault that never occurs tests
// nothing.

/** The kinds of event that are counted. */
export const COVERED = [
  "electionWon",
  "electionLost",
  "preElection",
  "stepDown",
  "messageDropped",
  "messageDuplicated",
  "messageReordered",
  "messageBlocked",
  "messageToDeadNode",
  "partition",
  "oneWayCut",
  "linkFlap",
  "crash",
  "crashOfAll",
  "restart",
  "restartWithOwnState",
  "wrongJoin",
  "wrongJoinRefused",
  "learnerDiskLost",
  "unsyncedLost",
  "tornWrite",
  "batchCutByCrash",
  "diskFailure",
  "diskStall",
  "pause",
  "skewedClock",
  "appendRejected",
  "logTruncated",
  "snapshotCreated",
  "snapshotByPolicy",
  "snapshotCutByCrash",
  "snapshotRestored",
  "snapshotLost",
  "memberAdded",
  "learnerAdded",
  "memberRemoved",
  "changeRefused",
  "jointEntered",
  "jointLeft",
  "transferAsked",
  "leaderTransferred",
  "commitWithoutLeaderDisk",
  "commitBehindAtRestart",
  "operationDone",
  "operationForwarded",
  "operationLost",
  "operationRefused",
  "operationUnknown",
  "casFailed",
  "readConfirmed",
  "readTimedOut",
  "siege",
  "readByLease",
  "readByQuorum",
  "programReplaced",
  "profileToModern",
  "profileToEtcd2",
  "preVoteAtEtcd2Rules",
  "messageNotForEtcd2",
  "formerLeaderUnanswered",
] as const;

/** The name of a counted event. */
export type Covered = (typeof COVERED)[number];

/** Counters by kind of event. */
export class Coverage {
  readonly #counts = new Map<Covered, number>();

  /** Increments the counter for `kind`. */
  count(kind: Covered): void {
    this.#counts.set(kind, this.of(kind) + 1);
  }

  /** Returns the count for `kind`. */
  of(kind: Covered): number {
    return this.#counts.get(kind) ?? 0;
  }

  /** Adds the counts from another run. */
  add(other: Coverage): void {
    for (const kind of COVERED) this.#counts.set(kind, this.of(kind) + other.of(kind));
  }

  /** Returns the kinds that never occurred. */
  missing(): Covered[] {
    return COVERED.filter((kind) => this.of(kind) === 0);
  }

  /** Returns the counts as a plain object. */
  toRecord(): Record<string, number> {
    return Object.fromEntries(COVERED.map((kind) => [kind, this.of(kind)]));
  }
}
