// Scenario: two members join while an original member is partitioned. It receives both changes in one batch
// and loses power during the write. A majority of the old configuration is then partitioned from the leader
// and the new members, which form a majority of the new one. Random faults almost never produce this.
//
//   isolate follower ─► add two members ─► follower returns, crashes mid-write ─► old │ leader, new

import type { ActionSpec } from "../plan.ts";
import type { ClusterShape } from "../profile.ts";
import type { RandomStream } from "../random-stream.ts";

/** Adds two members, `gapMs` apart, while a follower is partitioned. */
export type DoubleAddAction = { readonly kind: "growWithoutOne"; readonly gapMs: number };

/** Duration of the final partition, long enough for both sides to elect a leader if they can. */
export const PARTITION_MS = 3_000;
/** Maximum duration of the scenario. */
export const DOUBLE_ADD_MS = 4_500;

/** The scenario uses dedicated clients, which are never blocked by other operations. */
const FIRST_CLIENT = 70;
const OPERATION_COUNT = 24;
const OPERATION_EVERY_MS = 120;
/**
 * Operations start after the partition. Earlier writes would leave the old members too far behind to be
 * elected.
 */
const FIRST_OPERATION_MS = 1_300;

/** Generates the scenario's actions, starting at `fromMs`. */
export function drawDoubleAdd(
  random: RandomStream,
  shape: ClusterShape,
  fromMs: number,
): { atMs: number; spec: ActionSpec }[] {
  const actions: { atMs: number; spec: ActionSpec }[] = [
    { atMs: fromMs, spec: { kind: "growWithoutOne", gapMs: random.between(60, 250) } },
  ];
  const key = random.below(shape.keyCount);
  for (let i = 0; i < OPERATION_COUNT; i++) {
    actions.push({
      atMs: fromMs + FIRST_OPERATION_MS + i * OPERATION_EVERY_MS,
      spec: {
        kind: "operation",
        client: FIRST_CLIENT + i,
        key,
        f: random.pick(["write", "read"]),
        via: random.pick(["leader", "claimant"]),
        member: 0,
      },
    });
  }
  return actions;
}
