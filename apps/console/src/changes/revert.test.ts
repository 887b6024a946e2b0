import { expect, test } from "vitest";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { obstacleTo, stepsOf, versionOf, warningOf } from "./revert.ts";

const node = { key: "/a", createdIndex: 1, modifiedIndex: 2 };
const expiring = { ...node, value: "1", ttl: 10, expiration: "2030-01-01T00:00:10.123456789Z" };

/** Returns the steps that revert events whose keys have not changed since. */
const reverting = (...events: KeyEvent[]) =>
  stepsOf(
    events,
    events.flatMap((event) => versionOf(event, "after") ?? []),
    "before",
  );

test.each([
  ["a deletion within the TTL", "delete", node, 5, true],
  ["the removal of a TTL that has not passed", "set", { ...node, value: "2" }, 5, false],
  ["a deletion after the TTL", "delete", node, 11, true],
  ["the removal of a TTL that has since passed", "set", { ...node, value: "2" }, 11, true],
  ["an update that set a new TTL", "set", { ...expiring, value: "2" }, 11, false],
  ["the replacement by a directory", "set", { ...node, dir: true }, 5, true],
])("decides whether %s can be reverted", (_name, action, after, seconds, isBlocked) => {
  const nowMs = Date.UTC(2030, 0, 1, 0, 0, seconds);
  expect(obstacleTo(reverting({ action, node: after, prevNode: expiring }), nowMs) !== null).toBe(isBlocked);
});

const deletion = (prevNode: EventNode & { key: string }) => ({
  action: "delete",
  node: { ...node, key: prevNode.key },
  prevNode,
});

test("one key that cannot be restored blocks its whole transaction", () => {
  const item = deletion({ ...node, key: "/q/items/1", value: "job" });
  const claim = deletion({ ...expiring, key: "/q/claims/1", value: "0b0e3f8c-5d3a-4f6e-9c1b-7a2d4e6f8a90" });

  expect(obstacleTo(reverting(item), 0)).toBeNull();
  expect(obstacleTo(reverting(item, claim), 0)).toMatch(/two clients/);
});

test("leaves an item that a queue has appended alone", () => {
  const item = deletion({ ...node, key: `/q/items/${"1".repeat(20)}`, value: "job" });

  expect(obstacleTo(reverting(item), 0)).toMatch(/lost or repeated/);
});

test("rejects values that fit a transaction only one at a time", () => {
  const value = "é".repeat(300_000);
  const [a, b] = [deletion({ ...node, value }), deletion({ ...node, key: "/b", value })];

  expect(obstacleTo(reverting(a), 0)).toBeNull();
  expect(obstacleTo(reverting(a, b), 0)).toMatch(/too large/);
});

test.each([
  ["a TTL", deletion(expiring), /remaining TTL/],
  ["a lease", deletion({ ...node, value: "1", lease: "ff" }), /lease ff/],
  ["a revived queue item", deletion({ ...node, key: "/q/items/1", value: "job" }), /runs again/],
  [
    "a removed queue item",
    { action: "create", node: { ...node, key: "/q/items/1", value: "job" } },
    /never runs/,
  ],
  ["a lost TTL", { action: "set", node: expiring, prevNode: { ...node, value: "1" } }, /no longer expires/],
  ["nothing else", deletion({ ...node, value: "1" }), /^$/],
])("warns of %s", (_name, event, warning) => {
  expect(reverting(event).map(warningOf).join("")).toMatch(warning);
});
