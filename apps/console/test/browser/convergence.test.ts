// One short run of the seeded scenario. convergence.long.test.ts has more faults, seeds and sizes.

import { test } from "vitest";
import { findBrowser } from "../harness/browser.ts";
import { checkConvergence } from "../harness/convergence.ts";

const path = findBrowser();

test.skipIf(path === null)("every view that is live equals the server's state", () =>
  checkConvergence(path ?? "", 1, 250, ["none", "permissions", "hiddenTabs", "restart"]),
);
