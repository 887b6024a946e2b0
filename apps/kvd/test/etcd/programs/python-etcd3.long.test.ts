// Runs a program that uses Debian's python3-etcd3, which is built on gRPC's C library.

import { join } from "node:path";
import { test } from "vitest";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { checkWorkload } from "./workload.ts";

const PYTHON = "/usr/bin/python3";

test.runIf(isInstalled(PYTHON, ["-c", "import etcd3"]))(
  "Python's etcd3 keeps its keys, watch, lease and lock through restarts",
  { timeout: 400_000 },
  () =>
    checkWorkload([PYTHON, join(import.meta.dirname, "workloads/python_etcd3.py")], { password: "secret" }),
);
