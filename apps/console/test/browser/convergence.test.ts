// Short runs of the seeded scenario. convergence.long.test.ts has more faults, seeds and sizes, and mixes them in one run.

import { test } from "vitest";
import { findBrowser } from "../harness/browser.ts";
import { checkConvergence } from "../harness/convergence.ts";

const path = findBrowser();

test
  .skipIf(path === null)
  .each([{ faults: ["none", "restart"] }, { faults: ["permissions"] }, { faults: ["hiddenTabs"] }] as const)(
  "every view that is live equals the server's state after $faults",
  ({ faults }) => checkConvergence(path ?? "", 1, 250, faults),
);
