// Simulates one member with a much shorter election timeout than the others.

import { expect, test } from "vitest";
import { SIM_PROFILES } from "./profile.ts";
import { simulate, type SimulationOptions } from "./simulation.ts";
import { withTimeouts } from "../../test/support/unequal-timeouts.ts";

const SEED_COUNT = 40;
const ELECTION_TICKS = [10, 4, 10, 10, 10];

async function firstBroken(options: Omit<SimulationOptions, "seed">): Promise<string | null> {
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    const { violation } = await simulate({ ...options, seed });
    if (violation !== null) return `${violation.invariant} at seed ${seed}`;
  }
  return null;
}

test.each(SIM_PROFILES)("%s: stays safe and elects a leader", async (profile) => {
  expect(await firstBroken({ profile, wrap: withTimeouts(ELECTION_TICKS) })).toBeNull();
});

test("without keepElectionTimer, a member with a short timeout can prevent an election", async () => {
  const wrap = withTimeouts(ELECTION_TICKS, { keepElectionTimer: false });

  expect(await firstBroken({ profile: "etcd2", wrap })).toMatch(/^liveness/);
});
