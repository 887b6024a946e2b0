// Runs a program that uses npm's etcd3, which is built on @grpc/grpc-js.

import { join } from "node:path";
import process from "node:process";
import { test } from "vitest";
import { checkWorkload } from "./workload.ts";

test("npm's etcd3 keeps its keys, watch, lease and lock through restarts", { timeout: 400_000 }, () =>
  checkWorkload([process.execPath, join(import.meta.dirname, "workloads/npm-etcd3.ts")], {}),
);
