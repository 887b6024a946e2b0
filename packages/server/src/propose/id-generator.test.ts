import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft/codec";
import { IdGenerator, idToHex } from "./id-generator.ts";

test("an ID consists of 16 member bits, the start value and a counter", () => {
  const ids = new IdGenerator(parseNodeId("42eb"), 0xab_cdef_0123);
  const suffix = ids.nextSuffix();
  const high = ids.high(suffix);
  const low = suffix % 2 ** 32;

  expect(idToHex(high, low)).toBe("42ebabcdef012301");
  expect(ids.ownSuffix(high, low)).toBe(suffix);
});

test("IDs stay unique when the counter overflows into the start value", () => {
  const ids = new IdGenerator(parseNodeId("1"), 5);
  const seen = new Set(Array.from({ length: 1_000 }, () => ids.nextSuffix()));

  expect(seen.size).toBe(1_000);
});

test("members with the same low 16 bits do not collide when they start together", () => {
  const one = new IdGenerator(parseNodeId("837219e913a142eb"), 5);
  const other = new IdGenerator(parseNodeId("1c0ffee5a4d942eb"), 5);

  expect(other.prefix).toBe(one.prefix);
  // Enough for years of writes at any rate.
  expect(Math.abs(other.nextSuffix() - one.nextSuffix())).toBeGreaterThan(2 ** 44);
});

test("the start value offsets the counter", () => {
  const member = parseNodeId("837219e913a142eb");

  expect(new IdGenerator(member, 7).nextSuffix()).toBe(new IdGenerator(member, 5).nextSuffix() + 2 * 256);
});

test("does not claim another member's ID", () => {
  const ours = new IdGenerator(parseNodeId("1"), 5);
  const theirs = new IdGenerator(parseNodeId("2"), 5);
  const suffix = theirs.nextSuffix();

  expect(ours.ownSuffix(theirs.high(suffix), suffix % 2 ** 32)).toBe(-1);
});
