import { expect, test } from "vitest";
import { ENTRY_BYTES } from "./entry-size.ts";
import { MemoryStorage } from "./memory-storage.ts";
import { EMPTY_CONF_STATE, EntryType, type Entry } from "./types.ts";

function entries(first: number, sizes: readonly number[]): Entry[] {
  return sizes.map((size, at) => ({
    term: 1,
    index: first + at,
    type: EntryType.Normal,
    data: new Uint8Array(size),
  }));
}

test("the size follows appends, overwrites, compaction and received snapshots", () => {
  const storage = new MemoryStorage();
  storage.append(entries(1, [1, 2, 4, 8]));
  expect(storage.sizeBytes()).toBe(4 * ENTRY_BYTES + 15);
  storage.append(entries(3, [16]));
  expect(storage.sizeBytes()).toBe(3 * ENTRY_BYTES + 19);
  storage.compact(2);
  expect(storage.sizeBytes()).toBe(ENTRY_BYTES + 16);
  storage.append(entries(2, [2, 32, 64]));
  expect(storage.sizeBytes()).toBe(2 * ENTRY_BYTES + 96);
  storage.applySnapshot({ meta: { index: 9, term: 1, confState: EMPTY_CONF_STATE }, data: null });
  expect(storage.sizeBytes()).toBe(0);
});
