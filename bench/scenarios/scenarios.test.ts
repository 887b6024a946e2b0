import { expect, test } from "vitest";
import { OPERATIONS } from "../load/operations.ts";
import { PROGRAMS } from "../harness/programs.ts";
import { programsOf, scenariosOf } from "./scenarios.ts";
import type { Scenario, Selection } from "./scenarios.ts";

const DEFAULT: Selection = { members: [1, 3], operations: null, connections: null, all: false };

test("by default, runs all operations on one member and replicated ones on three", () => {
  const scenarios = scenariosOf(DEFAULT);

  expect(operationsAt(scenarios, 1)).toStrictEqual(OPERATIONS);
  expect(operationsAt(scenarios, 3)).toStrictEqual([
    "qget",
    "put",
    "cas",
    "create",
    "post",
    "put64k",
    "mixed",
    "put-tls",
    "put-audit",
    "put-password",
    "kv-read",
    "kv-write",
    "raw-qget",
    "raw-put",
    "id-put",
    "id-txn",
  ]);
});

test("by default, sweeps from 1 to 1,000 connections", () => {
  const connections = scenariosOf({ ...DEFAULT, members: [1] })
    .filter(({ operation }) => operation === "put")
    .map((scenario) => scenario.connections);

  expect(connections).toStrictEqual([1, 16, 64, 256, 1000]);
});

test("runs any explicitly selected scenario", () => {
  expect(
    scenariosOf({ ...DEFAULT, members: [3], operations: [{ operation: "get" }], connections: [2, 4] }),
  ).toStrictEqual([
    { members: 3, operation: "get", connections: 2 },
    { members: 3, operation: "get", connections: 4 },
  ]);
});

test("--all runs every combination, but does not sweep the two password operations", () => {
  expect(scenariosOf({ ...DEFAULT, all: true })).toHaveLength(2 * ((OPERATIONS.length - 2) * 5 + 2));
});

test("runs an operation on the installed programs that support it", () => {
  const all = { programs: PROGRAMS, isEtcdKvd: false };

  expect(programsOf("get", all)).toStrictEqual(PROGRAMS);
  expect(programsOf("put", { ...all, programs: ["kvd", "consul", "floor"] })).toStrictEqual([
    "kvd",
    "consul",
    "floor",
  ]);
  expect(programsOf("cas", all)).toStrictEqual(["kvd", "etcd"]);
  expect(programsOf("kv-list", all)).toStrictEqual(["kvd"]);
  expect(programsOf("kv-list", { ...all, isEtcdKvd: true })).toStrictEqual(["kvd", "etcd"]);
});

function operationsAt(scenarios: readonly Scenario[], members: number): readonly string[] {
  return [...new Set(scenarios.filter((s) => s.members === members).map(({ operation }) => operation))];
}
