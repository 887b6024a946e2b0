import * as fc from "fast-check";
import { expect, test } from "vitest";
import { editDistance, nearest } from "./suggest.ts";

test.each([
  ["get", "get", 0],
  ["gett", "get", 1],
  ["gte", "get", 1],
  ["ge", "get", 1],
  ["gat", "get", 1],
  ["", "get", 3],
  ["get", "", 3],
  ["lst", "list", 1],
  ["recusrive", "recursive", 1],
  ["abcdef", "badcfe", 3],
  ["ca", "abc", 3], // transposed letters must be adjacent
])("the distance between %j and %j is %i", (a, b, distance) => {
  expect(editDistance(a, b)).toBe(distance);
});

test("the distance is symmetric and bounded by the word lengths", () => {
  const word = fc.string({ unit: fc.constantFrom("a", "b", "c"), maxLength: 8 });
  fc.assert(
    fc.property(word, word, (a, b) => {
      const distance = editDistance(a, b);
      expect(distance).toBe(editDistance(b, a));
      expect(distance).toBeLessThanOrEqual(Math.max(a.length, b.length));
      expect(distance).toBeGreaterThanOrEqual(Math.abs(a.length - b.length));
      expect(distance === 0).toBe(a === b);
    }),
  );
});

test.each([
  ["gett", "get"],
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
