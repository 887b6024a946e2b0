// Tests ChildMap against a Map as the model.

import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { ChildMap } from "./child-map.ts";
import { StoreNode } from "./node.ts";

function child(name: string): StoreNode {
  return new StoreNode(name, null, 1, "", null);
}

/** The name pool is small enough for frequent hits, and large enough to exceed the linear-search limit. */
const names = fc.oneof(
  fc.integer({ min: 0, max: 60 }).map((n) => `n${n}`),
  fc.string({ unit: "binary", maxLength: 3 }),
);
const operations = fc.array(fc.record({ name: names, isRemoval: fc.boolean() }), { maxLength: 400 });

test("has the same entries and order as a Map", async () => {
  await fc.assert(
    fc.property(operations, (steps) => {
      const [children, model] = [new ChildMap(), new Map<string, StoreNode>()];
      for (const { name, isRemoval } of steps) {
        expect(children.get(name)).toBe(model.get(name));
        expect(children.find(`/${name}/x`, 1, 1 + name.length)).toBe(model.get(name));
        if (isRemoval) expect(children.delete(name)).toBe(model.delete(name));
        else if (!children.has(name)) {
          const node = child(name);
          children.add(node);
          model.set(name, node);
        }
        expect(children.size).toBe(model.size);
      }
      expect([...children]).toEqual([...model]);
      expect([...children.keys()]).toEqual([...model.keys()]);
    }),
  );
});

test.each([0, 0.25, 0.5, 0.999])(
  "finds every name, including the empty one, with hash seed %d",
  async (drawn) => {
    vi.resetModules();
    using _ = vi.spyOn(Math, "random").mockReturnValue(drawn);
    const children = new (await import("./child-map.ts")).ChildMap();
    const all = Array.from({ length: 20 }, (_name, n) => "x".repeat(n));

    for (const name of all) children.add(child(name));

    expect(all.map((name) => children.get(name)?.name)).toEqual(all);
  },
);

test("grows and shrinks", () => {
  const children = new ChildMap();
  for (let n = 0; n < 5_000; n++) children.add(child(`${n}`));
  expect([0, 2_500, 4_999].map((n) => children.get(`${n}`)?.name)).toEqual(["0", "2500", "4999"]);

  for (let n = 0; n < 4_997; n++) children.delete(`${n}`);

  expect([...children.keys()]).toEqual(["4997", "4998", "4999"]);
  expect(children.get("4998")?.name).toBe("4998");
  expect(children.get("2500")).toBeUndefined();
});

test("visits each remaining child once if the map changes during iteration", () => {
  const children = new ChildMap();
  for (let n = 0; n < 1_000; n++) children.add(child(`${n}`));
  const seen: string[] = [];

  for (const name of children.keys()) {
    seen.push(name);
    const n = seen.length;
    // Delete most children to force a compaction, then add enough to force growth.
    if (n === 100) for (let gone = 0; gone < 900; gone++) children.delete(`${gone}`);
    if (n === 500) for (let more = 1_000; more < 4_000; more++) children.add(child(`${more}`));
  }

  const stayed = seen.filter((name) => Number(name) >= 900 && Number(name) < 1_000);
  expect(stayed).toEqual(Array.from({ length: 100 }, (_, n) => `${900 + n}`));
});
