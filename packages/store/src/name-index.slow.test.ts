// Tests pages of a directory while its sorted index is built and maintained.

import { compareText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { childrenAt, NameRange } from "./cow-children.ts";
import { CowView } from "./cow-view.ts";
import { Tree } from "./tree.ts";

const PREFIXES = ["a", "_", "\uffff", "😀", "\udc80"];
const nameOf = (n: number): string => `${PREFIXES[n % PREFIXES.length]}${n}`;

/** Creates or removes the files from `start` to `end`. */
function write(tree: Tree, index: number, start: number, end: number, exists: boolean): void {
  for (let n = start; n < end; n++) {
    const path = `/${nameOf(n)}`;
    const place = tree.locate(path, index);
    if (place.node !== null && !exists) tree.remove(place.node);
    if (place.node === null && exists)
      tree.add(place, path, { dir: false, value: "", expiration: null }, index);
  }
}

function readPage(tree: Tree, view: CowView, first: string, count: number) {
  const gathering = childrenAt(view, tree.root, true, new NameRange(first, count));
  for (let steps = 1; ; steps++) {
    const { done, value } = gathering.next();
    if (done !== true) continue;
    view.close();
    return { steps, names: Array.from({ length: count }, () => value.next()?.name ?? []).flat() };
  }
}

test("a page has the children as of its view, in byte order", async () => {
  const position = fc.noBias(fc.nat(1_500));
  const step = fc.tuple(position, position, fc.boolean(), position, fc.integer({ min: 1, max: 600 }));
  const property = fc.property(fc.array(step, { minLength: 20, maxLength: 20 }), (steps) => {
    const tree = new Tree();
    write(tree, 0, 0, 1_500, true);
    for (const [index, [start, length, exists, first, count]] of steps.entries()) {
      const expected = [...tree.root.children!.keys()]
        .filter((name) => !name.startsWith("_") && compareText(name, nameOf(first)) >= 0)
        .toSorted(compareText);
      const view = new CowView(tree, index);
      write(tree, index + 1, start >> 1, start + length, exists);
      expect(readPage(tree, view, nameOf(first), count).names).toEqual(expected.slice(0, count));
    }
  });
  await fc.assert(property, { numRuns: 10, seed: 1 });
});

test("pages stop scanning the directory, even if it changes between them", () => {
  const tree = new Tree();
  write(tree, 0, 0, 10_000, true);
  const steps = Array.from({ length: 20 }, (_, n) => {
    write(tree, n, n, n + 1, false);
    write(tree, n, 10_000 + n, 10_001 + n, true);
    return readPage(tree, new CowView(tree, n), "", 10).steps;
  });
  expect([steps[0], ...steps.slice(16)]).toEqual([3, 1, 1, 1, 1]);
});
