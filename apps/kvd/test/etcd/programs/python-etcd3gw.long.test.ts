// Runs a program that uses Debian's python3-etcd3gw, which speaks JSON and parses each HTTP chunk as one response.

import { join } from "node:path";
import { test } from "vitest";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { checkWorkload } from "./workload.ts";

const PYTHON = "/usr/bin/python3";

test.runIf(isInstalled(PYTHON, ["-c", "import etcd3gw"]))(
  "Python's etcd3gw keeps its keys, watch, lease and lock through restarts",
  { timeout: 400_000 },
  () => checkWorkload([PYTHON, join(import.meta.dirname, "workloads/python_etcd3gw.py")], {}),
);
