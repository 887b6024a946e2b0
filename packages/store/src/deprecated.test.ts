// Checks that deprecated names still work at run time. `pnpm api check` covers their types.

import { expect, test } from "vitest";
import * as api from "./index.ts";

const FILE = { dir: false, expiration: null, refresh: false, value: "v" };

test("deprecated exports are aliases of their replacements", () => {
  expect(api.endOfPiece).toBe(api.chunkEnd);
});

test("look returns the same node as peekNode", () => {
  const store = new api.Store({ now: () => 0n });
  store.set("/a", FILE);
  const image = new api.StoreImage(1, {});
  image.addFile("/a", { ...FILE, createdIndex: 1, modifiedIndex: 1 });

  for (const source of [store, image]) {
    expect(source.look("/a")).toMatchObject({ value: "v" });
    expect(source.look("/a")).toBe(source.peekNode("/a"));
  }
});

test.each([
  [{ reuseBuffer: true }, true],
  [{ isLent: true }, true],
  [{}, false],
])("with %j, encode reuses its buffer: %j", async (options, isReused) => {
  const store = new api.Store({ now: () => 0n });
  for (let i = 0; i < 40; i++) store.set(`/${i}`, { ...FILE, value: "v".repeat(20_000) });

  const buffers: ArrayBufferLike[] = [];
  for await (const { buffer } of store.freeze().encode({ pause: () => Promise.resolve(), ...options }))
    buffers.push(buffer);

  expect(new Set(buffers).size < buffers.length).toBe(isReused);
});
