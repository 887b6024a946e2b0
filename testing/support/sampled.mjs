// Scales property tests to their tier.

import process from "node:process";

/** Returns how many of `count` cases to run: all of them if KV_CASES is set, and otherwise a fifth. */
export function sampled(count) {
  return process.env.KV_CASES ? count : Math.ceil(count / 5);
}

/** Returns the repetitions of a scenario to run: all of them in the long tier, and otherwise every third. */
export function repetitions(all) {
  return all.filter((_, at) => process.env.KV_CASES === "long" || at % 3 === 0);
}
