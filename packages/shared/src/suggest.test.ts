import { expect, test } from "vitest";
import { nearest } from "./suggest.ts";

test.each([
  ["gett", "get"],
  ["gte", "get"],
  ["se", "set"],
  ["exec-wtach", "exec-watch"],
  ["clusterhealth", "cluster-health"],
  ["x", null],
  ["upgrade", null],
  ["sat", "set"],
  ["", null],
  ["s".repeat(1_000_000), null],
])("for %j suggests %j", (word, meant) => {
  expect(nearest(word, ["get", "set", "exec-watch", "cluster-health", "update"])).toBe(meant);
});
