// Simulates lease reads under all faults and the maximum tolerated clock skew. `test:sim` runs thousands of
// seeds, and the mutation tests show that these seeds detect a broken lease.

import { expect, test } from "vitest";
import { simulate, type SimulationResult } from "./simulation.ts";

/** CI runs the larger sample. */
const SEED_COUNT = process.env["KV_CASES"] === "all" ? 200 : 20;

async function firstViolation(leaseTicks?: number): Promise<SimulationResult | null> {
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    const result = await simulate({
      seed,
      profile: "lease",
      wrap: (parts) => (leaseTicks === undefined ? parts : { ...parts, raft: { ...parts.raft, leaseTicks } }),
    });
    if (result.violation !== null) return result;
  }
  return null;
}

test("lease reads are linearizable", async () => {
  expect((await firstViolation())?.violation).toBeUndefined();
});

test("a lease that never expires causes stale reads", async () => {
  expect((await firstViolation(Number.POSITIVE_INFINITY))?.violation).toMatchObject({
    invariant: "linearizability",
  });
});
