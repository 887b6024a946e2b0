import process from "node:process";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { Store } from "./store.ts";

const VALUE_CHARS = 262_144;

function collectedHeapBytes(): number {
  setFlagsFromString("--expose-gc");
  const collect: unknown = runInNewContext("gc");
  if (typeof collect === "function") collect();
  return process.memoryUsage().heapUsed;
}

test("recover shares one string among all occurrences of a value", () => {
  const store = new Store({ now: () => 0n });
  const write = { dir: false, expiration: null };
  const valueOf = (i: number) => `${i}`.padEnd(VALUE_CHARS, "v");
  for (let i = 0; i < 30; i++) store.set("/written", { ...write, value: valueOf(i), refresh: false });
  for (let i = 0; i < 30; i++) store.set(`/once${i}`, { ...write, value: valueOf(i), refresh: false });
  for (let i = 0; i < 30; i++) store.set("/once0", { ...write, value: "", refresh: true });
  const snapshot = Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
  const other = new Store({ now: () => 0n });
  const before = collectedHeapBytes();

  other.recover(snapshot);

  expect((collectedHeapBytes() - before) / VALUE_CHARS).toBeLessThan(65);
  expect(other.index).toBe(90);
});
