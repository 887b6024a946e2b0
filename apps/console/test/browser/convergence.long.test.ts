// The seeded scenario with a small directory, one that grows into a paged table, and a large one.

import { test } from "vitest";
import { findBrowser } from "../harness/browser.ts";
import { checkConvergence } from "../harness/convergence.ts";

const path = findBrowser();

test.skipIf(path === null).each([
  [2, 5],
  [3, 199],
  [4, 1_000],
  [5, 100_000],
])(
  "every view that is live equals the server's state (seed %i, %i keys)",
  (seed, size) => checkConvergence(path ?? "", seed, size),
  600_000,
);
