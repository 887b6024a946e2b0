import * as fc from "fast-check";
import { expect, test } from "vitest";
import { RangeIndex } from "./range-index.ts";

const key = fc.string({ unit: fc.constantFrom("a", "b", "/"), maxLength: 3 });
const bounds = fc
  .record({ from: key, to: fc.option(key) })
  .filter(({ from, to }) => to === null || from < to);

test("finds the same ranges as a scan, while ranges are added and deleted", async () => {
  const property = fc.property(fc.array(fc.tuple(bounds, bounds), { size: "medium" }), (steps) => {
    const index = new RangeIndex<string>();
    const model = new Map<string, { from: string; to: string | null }>();
    for (const [toggled, { from, to }] of steps) {
      const name = JSON.stringify(toggled);
      expect(index.get(toggled)).toBe(model.has(name) ? name : undefined);
      if (model.delete(name)) index.delete(toggled);
      else index.add(model.set(name, toggled).get(name)!, name);
      const expected = [...model].filter(([, range]) => range.from < (to ?? "z") && from < (range.to ?? "z"));
      expect(index.overlapping({ from, to }).toSorted()).toEqual(expected.map(([found]) => found).toSorted());
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 50 });
});
