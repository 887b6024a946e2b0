// Builds and runs a program that uses Go's clientv3, from the sources in Debian's golang-etcd-server-dev.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "vitest";
import { isInstalled, outputOf } from "../../../../../testing/harness/programs.ts";
import { hasPrerequisite } from "../../../../../testing/support/prerequisites.mjs";
import { checkWorkload } from "./workload.ts";

const GOPATH = "/usr/share/gocode";
const CLIENT = join(GOPATH, "src/go.etcd.io/etcd/clientv3");
const CACHE = join(import.meta.dirname, "../../../node_modules/.cache/go");

test.runIf(isInstalled("go", ["version"]) && hasPrerequisite(CLIENT, existsSync(CLIENT)))(
  "Go's clientv3 keeps its keys, watch, lease, lock, election and STM totals through restarts",
  { timeout: 600_000 },
  async () => {
    const program = join(CACHE, "clientv3");
    const source = join(import.meta.dirname, "workloads/clientv3.go");
    // Compiles one package at a time, so as not to starve the clusters of other tests.
    await outputOf("go", ["build", "-p=1", "-o", program, source], {
      GO111MODULE: "off",
      GOPATH,
      GOCACHE: join(CACHE, "build"),
      CGO_ENABLED: "0",
      GOGC: "800", // saves a seventh of the compiler's CPU time
    });

    await checkWorkload([program], { password: "secret", extraKinds: ["election", "transfer", "total"] });
  },
);
