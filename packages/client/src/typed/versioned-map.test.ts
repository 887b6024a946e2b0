import { inspect } from "node:util";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { VersionedMap } from "./versioned-map.ts";

function filled(size: number): VersionedMap<number> {
  const map = new VersionedMap<number>();
  for (let i = 0; i < size; i++) map.set(String(i), i);
  return map;
}

test("a snapshot equals a copy from the same moment, whatever is written later", () => {
  const map = filled(1_200);
  const keys = Array.from({ length: 40 }, (_, i) => String(1_180 + i));
  const view = (one: ReadonlyMap<string, number>): string =>
    JSON.stringify([one.size, keys.map((key) => [one.has(key), one.get(key)]), [...one]]);
  const taken: [ReadonlyMap<string, number>, string][] = [];
  for (const [i, [key, isSet]] of fc
    .sample(fc.tuple(fc.constantFrom(...keys), fc.boolean()), 3_000)
    .entries()) {
    if (isSet) map.set(key, i);
    else map.delete(key);
    if (i % 70 === 0) taken.push([map.snapshot(), view(map.current)]);
  }
  for (const [snapshot, expected] of taken) expect(view(snapshot)).toBe(expected);
});

test("a large snapshot acts as a Map, and is never cloned as an empty one", () => {
  const map = filled(1_001);
  expect(map.snapshot()).toBeInstanceOf(Map);
  expect(inspect(map.snapshot())).toContain("'7' => 7");
  expect(structuredClone(new Map(map.snapshot())).size).toBe(1_001);
  expect(() => structuredClone(map.snapshot())).toThrow("could not be cloned");
});
