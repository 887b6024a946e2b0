import type { Status } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { LearnerPromoter } from "./learner-promoter.ts";

/** Ticks once per step, and returns the steps at which a promotion was proposed. */
function promotions(
  steps: readonly { ms: number; last: number; match: number | null; term?: number }[],
): number[] {
  const promoted: number[] = [];
  let at = 0;
  const step = () => steps[at]!;
  const promoter = new LearnerPromoter({
    logger: silentLogger,
    electionMs: 1_000,
    now: () => step().ms,
    candidate: () => (step().match === null ? null : parseNodeId("d")),
    status: () => ({
      term: step().term ?? 1,
      lastIndex: step().last,
      progress: { d: { match: step().match } } as unknown as Status["progress"],
    }),
    promote: async () => void promoted.push(at),
  });
  for (; at < steps.length; at++) promoter.tick();
  return promoted;
}

test("promotes once, after the first round that takes at most an election timeout", () => {
  expect(
    promotions([
      { ms: 0, last: 100, match: 0 },
      { ms: 500, last: 120, match: 99 },
      { ms: 3_000, last: 150, match: 100 }, // too slow, so the next round starts
      { ms: 3_500, last: 160, match: 149 },
      { ms: 3_900, last: 170, match: 150 },
      { ms: 4_000, last: 170, match: 170 },
      { ms: 4_100, last: 170, match: 170 },
    ]),
  ).toStrictEqual([4]);
});

test("restarts the round after a disconnect or a new term", () => {
  const start = { ms: 0, last: 100, match: 0 };
  expect(
    promotions([start, { ms: 100, last: 100, match: null }, { ms: 200, last: 900, match: 100 }]),
  ).toStrictEqual([]);
  expect(promotions([start, { ms: 200, last: 900, match: 100, term: 2 }])).toStrictEqual([]);
});
