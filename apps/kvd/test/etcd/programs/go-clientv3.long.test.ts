// Builds and runs a program that uses Go's clientv3.

import { join } from "node:path";
import { test } from "vitest";
import { buildGoProgram, hasGoClient } from "../../../../../testing/harness/go-programs.ts";
import { checkWorkload } from "./workload.ts";

test.runIf(hasGoClient())(
  "Go's clientv3 keeps its keys, watch, lease, lock, election and STM totals through restarts",
  { timeout: 600_000 },
  async () => {
    const program = await buildGoProgram(join(import.meta.dirname, "workloads/clientv3.go"));

    await checkWorkload([program], { password: "secret", extraKinds: ["election", "transfer", "total"] });
  },
);
