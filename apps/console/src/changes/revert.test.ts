import { expect, test } from "vitest";
import { obstacleToRevert } from "./revert.ts";

const node = { key: "/a", createdIndex: 1, modifiedIndex: 2 };
const expiring = { ...node, value: "1", ttl: 10, expiration: "2030-01-01T00:00:10.123456789Z" };

test.each([
  ["a deletion within the TTL", "delete", node, 5, false],
  ["a deletion after the TTL", "delete", node, 11, true],
  ["the removal of a TTL that has since passed", "set", { ...node, value: "2" }, 11, true],
  ["an update that set a new TTL", "set", { ...expiring, value: "2" }, 11, false],
  ["the replacement by a directory", "set", { ...node, dir: true }, 5, true],
])("decides whether %s can be reverted", (_name, action, after, seconds, isBlocked) => {
  const nowMs = Date.UTC(2030, 0, 1, 0, 0, seconds);
  expect(obstacleToRevert({ action, node: after, prevNode: expiring }, nowMs) !== null).toBe(isBlocked);
});
