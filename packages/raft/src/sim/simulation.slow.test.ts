// Runs a small sample of seeds. The `test:sim` script runs thousands.

import { expect, test } from "vitest";
import { Coverage, type Covered } from "./coverage.ts";
import { SIM_PROFILES } from "./profile.ts";
import { simulate } from "./simulation.ts";

const SEEDS = Array.from({ length: 100 }, (_, i) => 500_000 + i);

/** Events too rare for this sample. `test:sim` requires them too. */
const RARE: readonly Covered[] = [
  "batchCutByCrash",
  "snapshotCutByCrash",
  "snapshotLost",
  "operationLost",
  "learnerDiskLost",
  "wrongJoinRefused",
];

test("no seed violates an invariant, and every common fault occurs", async () => {
  const coverage = new Coverage();
  const broken: unknown[] = [];
  for (const seed of SEEDS) {
    const profile = SIM_PROFILES[seed % SIM_PROFILES.length]!;
    const { violation, coverage: ofSeed } = await simulate({ seed, profile });
    coverage.add(ofSeed);
    if (violation !== null) broken.push({ seed, profile, violation });
  }

  expect(broken).toStrictEqual([]);
  expect(coverage.missing().filter((kind) => !RARE.includes(kind))).toStrictEqual([]);
});

test.for(SIM_PROFILES)("a seed always produces the same execution: %s", async (profile) => {
  const first = await simulate({ seed: 7, profile });
  const second = await simulate({ seed: 7, profile });

  expect(second.history).toStrictEqual(first.history);
  expect(second.stepCount).toBe(first.stepCount);
  expect(second.coverage.toRecord()).toStrictEqual(first.coverage.toRecord());
});

test("different seeds produce different histories", async () => {
  const first = await simulate({ seed: 7, profile: "modern" });
  const second = await simulate({ seed: 8, profile: "modern" });

  expect(second.history).not.toStrictEqual(first.history);
});

test("concurrent simulations do not affect each other", async () => {
  const alone = await simulate({ seed: 3, profile: "modern" });

  const [together] = await Promise.all([
    simulate({ seed: 3, profile: "modern" }),
    simulate({ seed: 4, profile: "etcd2" }),
  ]);

  expect(together.history).toStrictEqual(alone.history);
  expect(together.stepCount).toBe(alone.stepCount);
});

test("a single-member cluster that is added to another may have a leader in the same term", async () => {
  // Its log is already compacted, so it cannot tell that the other leader was never a member.
  const { violation, actions } = await simulate({ seed: 5_026_663, profile: "rolling", keep: [70, 80, 131] });

  expect(actions[0]?.deed).toEqual({ kind: "joinWrongly", how: "cluster" });
  expect(violation).toBeNull();
});

test("does not wipe the disk of a learner that is about to become the second voter", async () => {
  const { violation, actions } = await simulate({ seed: 8_197_436, profile: "modern", keep: [52, 91, 93] });

  expect(actions.map(({ deed }) => deed.kind)).toEqual(["addMember", "promote", "loseLearnerDisk"]);
  expect(violation).toBeNull();
});

test("reports two leaders in one term if a member with a wrong bootstrap list is elected", async () => {
  const { violation } = await simulate({ seed: 8_195_959, profile: "rolling" });

  expect(violation?.invariant).toBe("election-safety");
});
