import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LastChange } from "./last-change.ts";

const version = fc.option(fc.record({ value: fc.constantFrom("1", "2"), expires: fc.boolean() }));
const writes = fc.array(
  fc.record({ key: fc.constantFrom("/a", "/b", "/_hidden"), before: version, after: version }),
  { maxLength: 4 },
);

// The gap may hide a later change of the same keys, which an undo of an earlier one would overwrite.
test("nothing from before a gap in the history affects which change is undone", () => {
  const named = fc.constantFrom(undefined, 1, 101);
  const property = fc.property(writes, writes, named, fc.boolean(), (early, late, change, hasMoves) => {
    const outcomeOf = (...parts: [start: number, writes: typeof early][]) => {
      const last = new LastChange("", [], change, hasMoves);
      for (const [start, part] of parts) {
        last.onStart(start);
        for (const [at, write] of part.entries()) {
          const index = start + at + 1;
          const changes = [{ ...write, index, action: write.after === null ? "delete" : "set" }];
          last.onRevision({ index, undoIndex: index - 1, changes, hiddenCount: 0, isPartial: false }, null);
        }
      }
      return { found: last.found, shortfall: last.shortfall() };
    };

    expect(outcomeOf([0, early], [100, late])).toEqual(outcomeOf([100, late]));
  });
  fc.assert(property, { numRuns: 100 });
});
