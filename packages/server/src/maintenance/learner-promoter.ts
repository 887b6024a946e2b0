// Promotes a learner that was added with `autoPromote` once it keeps up with the leader.
//
// The rule is that of `addMember` in @kv/raft (Ongaro's thesis §4.2.1). A round ends when the learner has every
// entry that existed at its start, and the learner keeps up once a round takes at most an election timeout.
// The mark is stored with the member, so a new leader continues.

import type { Logger } from "@kv/http";
import type { NodeId, Status } from "@kv/raft";
import { reasonOf } from "../errors/fatal-errors.ts";

export interface LearnerPromoterDeps {
  readonly logger: Logger;
  readonly electionMs: number;
  readonly now: () => number;
  readonly status: () => Pick<Status, "term" | "lastIndex" | "progress">;
  /** Returns the learner to promote, if it has started and is connected. */
  readonly candidate: () => NodeId | null;
  readonly promote: (id: NodeId) => Promise<void>;
}

interface Round {
  readonly id: NodeId;
  readonly term: number;
  readonly targetIndex: number;
  readonly startMs: number;
}

/** Runs on every member, and acts only on the leader. */
export class LearnerPromoter {
  readonly #deps: LearnerPromoterDeps;
  #round: Round | null = null;
  #isPromoting = false;

  constructor(deps: LearnerPromoterDeps) {
    this.#deps = deps;
  }

  /** Checks the learner's progress. Call it several times per election timeout. */
  tick(): void {
    const { candidate, status, now, electionMs } = this.#deps;
    const id = this.#isPromoting ? null : candidate();
    const round = this.#round;
    this.#round = null;
    if (id === null) return;
    const { term, lastIndex, progress } = status();
    const match = progress?.[id]?.match;
    if (match === undefined) return;
    const isCurrent = round?.id === id && round.term === term;
    if (isCurrent && match < round.targetIndex) this.#round = round;
    else if (isCurrent && now() - round.startMs <= electionMs) void this.#promote(id);
    else this.#round = { id, term, targetIndex: lastIndex, startMs: now() };
  }

  async #promote(id: NodeId): Promise<void> {
    const { promote, logger } = this.#deps;
    this.#isPromoting = true;
    try {
      await promote(id);
      logger.info("promoted learner to voter", { member: id });
    } catch (error) {
      // If the member is still a learner, the next round tries again.
      logger.info("learner promotion did not complete", { member: id, reason: reasonOf(error) });
    } finally {
      this.#isPromoting = false;
    }
  }
}
