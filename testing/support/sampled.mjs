// Scales property tests to their tier.

import process from "node:process";

/** Returns how many of `count` cases to run: all of them if KV_CASES is set, as in CI, and otherwise a fifth. */
export function sampled(count) {
  return process.env.KV_CASES ? count : Math.ceil(count / 5);
}
