import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Names } from "./names.ts";

const listed = (names: Names): string[] =>
  Array.from(
    { length: names.count },
    (_, at) => `${names.at(at)}${names.isDirectory(names.at(at) ?? "") ? "/" : ""}`,
  );

test("keeps names sorted across insertions and removals", () => {
  const names = new Names(["b/", "a-b", "c", "a"]);

  expect(listed(names)).toEqual(["a", "a-b", "b/", "c"]);
  expect([names.put("aa", true), names.put("aa", true), names.put("c", true)]).toEqual([true, false, true]);
  expect([names.remove("a"), names.remove("a"), names.remove("zz")]).toEqual([true, false, false]);
  expect(listed(names)).toEqual(["a-b", "aa/", "b/", "c/"]);
  expect([names.has("aa"), names.has("a"), names.positionOf("b")]).toEqual([true, false, 2]);
});

test("stays sorted through any batches of insertions and removals", async () => {
  const change = fc.tuple(fc.stringMatching(/^[a-e]{1,2}$/), fc.boolean());
  await fc.assert(
    fc.property(fc.array(fc.array(change)), (batches) => {
      const [names, model] = [new Names(["c"]), new Set(["c"])];
      for (const batch of batches) {
        for (const [name, isRemoved] of batch) {
          if (isRemoved) expect(names.remove(name)).toBe(model.delete(name));
          else expect(names.put(name, false)).toBe(model.size < model.add(name).size);
        }
        expect(Array.from({ length: names.count }, (_, at) => names.at(at))).toEqual([...model].toSorted());
      }
    }),
  );
});
