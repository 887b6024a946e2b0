import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DirectoryIndex } from "./directory-index.ts";

const anyKey = fc
  .array(fc.constantFrom("/a", "/b"), { minLength: 1, maxLength: 3 })
  .map((names) => names.join(""));

/** Returns a key and its ancestors, without the root. */
const lineage = (key: string): string[] => (key === "" ? [] : [key, ...lineage(key.slice(0, -2))]);

test("has exactly the files and their directories, even while a key is both", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), anyKey), { size: "large" }), async (steps) => {
      const files = new Set<string>();
      const index = new DirectoryIndex(files);
      for (const [isAdded, key] of steps) {
        if (isAdded) {
          files.add(key);
          index.add(key);
        } else if (files.delete(key)) index.delete(key);
        expect(new Set(index.below(""))).toEqual(new Set([...files].flatMap(lineage)));
      }
    }),
  );
});
