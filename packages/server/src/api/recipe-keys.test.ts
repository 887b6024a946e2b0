import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { byLockOrder, claimedItem, isLockKey, isQueueItem } from "./recipe-keys.ts";

const REFERENCE = readFileSync(new URL("../../../../docs/reference/recipe-keys.md", import.meta.url), "utf8");
const UUID = "0b0e7d4e-51a1-4c5f-9d52-6f2f6f6b7a10";
const INDEX = "42".padStart(20, "0");

const nodeOf = (key: string, value: string, expiration: bigint | null, createdIndex = 42) => {
  return { key, value, expiration, createdIndex, modifiedIndex: 42, dir: false, ttl: 0, nodes: null };
};

/** Returns an example of a row of the reference. Its text imitates a lock's value. */
function exampleOf(kind: string) {
  const row = REFERENCE.split("\n").find((line) => line.startsWith(`| ${kind} `)) ?? "";
  const filled = row
    .replace("TEXT", "UUID/x")
    .replace("DIR", "/1/d")
    .replace("INDEX", INDEX)
    .replaceAll("UUID", UUID);
  const [, , key = "", value = "", expiry] = filled.split("|").map((cell) => cell.trim().replaceAll("`", ""));
  expect(key).toMatch(/^\/1\/d\//);
  return nodeOf(key, value === "Empty" ? "" : value, expiry === "None" ? null : 1n);
}

test.each(["lock", "item", "claim", "ticket"])("recognizes the %s key of the reference", (kind) => {
  const node = exampleOf(kind);

  expect(isLockKey(node)).toBe(kind === "lock");
  expect(claimedItem(node.key, node.value)).toBe(kind === "claim" ? exampleOf("item").key : null);
});

test("takes neither a numbered nor a permanent key for a lock", () => {
  expect(isLockKey(nodeOf("/1/sessions/42", `${UUID}/alice`, 1n))).toBe(false);
  expect(isLockKey(nodeOf(`/1/uploads/${INDEX}`, `${UUID}/photo.png`, null))).toBe(false);
});

test("a claim can be for an item of any name", () => {
  expect(claimedItem("/1/d/claims/report.pdf", UUID)).toBe("/1/d/items/report.pdf");
});

test("orders imported lock keys first, and then by name or creation index", () => {
  const nodes = [
    nodeOf("/900", "", null, 9),
    nodeOf("/5", "", null, 8),
    nodeOf("/x", "", null, 6),
    nodeOf("/7", "", null, 7),
  ];

  expect(nodes.toReversed().toSorted(byLockOrder)).toEqual(nodes);
});

test("all permanent keys of a job count as queue items, so that an undo or a rollback leaves them", () => {
  const names = [INDEX, `delayed-001800000000000-${UUID}`];
  const keys = ["items", "tries", "undelivered"].flatMap((part) => names.map((name) => `/q/${part}/${name}`));
  expect([...keys, "/q/items/delayed-order", `/q/log/${INDEX}`].filter(isQueueItem)).toEqual(keys);
});
