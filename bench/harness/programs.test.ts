import { expect, test } from "vitest";
import { labelOf, orderOf, OTHER_KVD } from "./programs.ts";

test.each([
  ["etcd", "etcd Version: 2.3.8", "etcd 2.3.8 v2"],
  ["etcd", "etcd Version: 2.3.8\nkvd Version: 0.0.0", OTHER_KVD],
  ["etcd3", "etcd Version: 3.4.23", "etcd 3.4.23 gRPC"],
  ["etcd3", "etcd Version: 2.3.8", null],
  ["consul", "Consul v1.7.3", "Consul 1.7.3"],
  ["consul", "", null],
] as const)("labels %s with the version %j as %s", (peer, output, label) => {
  expect(labelOf(peer, output)).toBe(label);
});

test("alternates the program order", () => {
  expect([0, 1].flatMap((round) => orderOf(["kvd", "etcd"], round))).toStrictEqual([
    "etcd",
    "kvd",
    "kvd",
    "etcd",
  ]);
});
