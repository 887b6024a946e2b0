// Runs one seed of a longer run, in a thread of the seed pool.

import { simulate } from "../src/sim/index.ts";
import { withTimeouts } from "../test/support/unequal-timeouts.ts";

export async function runSeed({ ticks, ...options }) {
  const { violation, coverage, stepCount, simulatedMs } = await simulate({
    ...options,
    wrap: ticks && withTimeouts(ticks),
  });
  return { seed: options.seed, violation, counts: coverage.toRecord(), stepCount, simulatedMs };
}
