import { compareText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import type { RequestOp } from "@kv/store/internal";
import { expect, test } from "vitest";
import { PUT_REQUEST } from "./key-messages.ts";
import { checkOverlaps } from "./overlapping-writes.ts";

const KEYS = ["\0", "a", "a\0", "ab", "b", "\udcc3", "é", "\uffff", "😀", "\udcff"];

/** A put has no `end`. */
const WRITE = fc.record({
  key: fc.constantFrom(...KEYS),
  end: fc.option(fc.constantFrom("", ...KEYS), { freq: 2 }),
  isNested: fc.boolean(),
});

test("finds the same overlaps as a comparison of all pairs", async () => {
  await fc.assert(
    fc.property(fc.array(WRITE, { maxLength: 6 }), (writes) => {
      const branch = writes.map(({ key, end, isNested }): RequestOp => {
        const op =
          end === null
            ? { requestPut: { ...PUT_REQUEST.empty(), key } }
            : { requestDeleteRange: { key, rangeEnd: end, prevKv: false } };
        return isNested ? { requestTxn: { compare: [], success: [op], failure: [op] } } : op;
      });
      const overlaps = writes.some((put, putAt) =>
        writes.some(({ key, end, isNested }, at) => {
          if (put.end !== null || at === putAt || (isNested && put.isNested && at > putAt)) return false;
          return end ? compareText(key, put.key) <= 0 && compareText(put.key, end) < 0 : key === put.key;
        }),
      );
      let error = "";
      try {
        checkOverlaps(branch);
      } catch (cause) {
        error = String(cause);
      }
      expect(error).toMatch(overlaps ? /duplicate key/ : /^$/);
    }),
    { seed: 1, numRuns: 3_000 },
  );
});
