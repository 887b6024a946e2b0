// Growth while one of the first members is away: it hears of both new ones at once, and loses power while it writes that
// down. Then a majority of the first members is parted from the leader and the new ones, which are one as well. Chance
// alone hardly ever brings all of this together.
//
//   laggard is cut off ─► two members are added ─► laggard comes back, and crashes in the write ─► old │ leader, new

import type { Deed } from "./plan.ts";
import type { ClusterShape } from "./profile.ts";
import type { RandomStream } from "./random-stream.ts";

/** Two members join while one is away. `gapMs`: between the two additions. */
export type GrowthDeed = { readonly kind: "growWithoutOne"; readonly gapMs: number };

/** Long enough for both sides to elect somebody, if both can. */
export const PARTED_MS = 3_000;
/** What a growth lasts at most. */
export const GROWTH_MS = 4_500;

/** Clients of its own, so that none waits for the answer to something else. */
const FIRST_CLIENT = 70;
const OPERATION_COUNT = 24;
const OPERATION_EVERY_MS = 120;
/** By then the members are parted. Nobody writes before: who lacks entries would not be elected. */
const FIRST_OPERATION_MS = 1_300;

/** Draws a growth that begins at `fromMs`. */
export function drawGrowth(
  random: RandomStream,
  shape: ClusterShape,
  fromMs: number,
): { atMs: number; deed: Deed }[] {
  const deeds: { atMs: number; deed: Deed }[] = [
    { atMs: fromMs, deed: { kind: "growWithoutOne", gapMs: random.between(60, 250) } },
  ];
  const key = random.below(shape.keyCount);
  for (let i = 0; i < OPERATION_COUNT; i++) {
    deeds.push({
      atMs: fromMs + FIRST_OPERATION_MS + i * OPERATION_EVERY_MS,
      deed: {
        kind: "operation",
        client: FIRST_CLIENT + i,
        key,
        f: random.pick(["write", "read"]),
        via: random.pick(["leader", "claimant"]),
        member: 0,
      },
    });
  }
  return deeds;
}
