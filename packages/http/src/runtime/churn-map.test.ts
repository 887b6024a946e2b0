import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ChurnMap } from "./churn-map.ts";

/** Enough insertions for the map to be copied. */
const MANY = 3_000;

test("keeps the same entries in the same order as a Map", async () => {
  const steps = fc.array(fc.tuple(fc.boolean(), fc.nat(200)), { minLength: MANY, maxLength: MANY });
  await fc.assert(
    fc.property(steps, (operations) => {
      const [map, model] = [new ChurnMap<number, number>(), new Map<number, number>()];
      for (const [position, [isSet, key]] of operations.entries()) {
        for (const target of [map, model]) {
          if (isSet) target.set(key, position);
          else target.delete(key);
        }
        expect([map.size, map.has(key), map.get(key)]).toEqual([model.size, model.has(key), model.get(key)]);
      }
      expect([...map]).toEqual([...model]);
    }),
    { numRuns: 3 },
  );
});

test("an iterator sees deletions and updates that follow a copy", () => {
  const map = new ChurnMap<string, number>();
  for (const key of ["first", "deleted", "updated"]) map.set(key, 0);
  const iterator = map[Symbol.iterator]();
  expect(iterator.next().value).toEqual(["first", 0]);

  for (let n = 1; n <= MANY; n++) map.set("updated", n);
  map.delete("deleted");

  expect([...iterator]).toEqual([["updated", MANY]]);
});
