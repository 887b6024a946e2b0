import * as fc from "fast-check";
import { expect, test } from "vitest";
import { inputBudget, isInputShort, resolveStall } from "./input-budget.ts";
import { WIDE_INPUT_BYTES } from "./limits.ts";

const CALLER = "input-budget test";

/** Sets the total of the process, which other test files share. */
function holdInput(sizeBytes: number): void {
  inputBudget.add(CALLER, sizeBytes - inputBudget.total);
}

test("a stall widens the connections, and raises the limit only until its burst is over", async () => {
  const step = fc.record({ ratio: fc.constantFrom(0.6, 1, 1.1, 2, 2.5, 5), stalls: fc.boolean() });
  const property = fc.property(fc.array(fc.array(step, { maxLength: 4 }), { maxLength: 4 }), (bursts) => {
    for (const burst of bursts) {
      let limitBytes = WIDE_INPUT_BYTES;
      for (const { ratio, stalls } of burst) {
        holdInput(Math.floor(ratio * WIDE_INPUT_BYTES));
        if (stalls) {
          resolveStall();
          limitBytes = 2 * Math.max(WIDE_INPUT_BYTES, inputBudget.total);
        }
        expect(isInputShort(1)).toBe(inputBudget.total > limitBytes);
        expect(isInputShort(0.75)).toBe(inputBudget.total > 0.75 * limitBytes);
      }
      holdInput(Math.floor(WIDE_INPUT_BYTES / 2));
      expect(isInputShort(0.75)).toBe(false);
    }
  });
  const initialBytes = inputBudget.total;
  const reset = (): void => {
    holdInput(initialBytes);
    isInputShort(1);
  };
  await fc.assert(property, { plugins: [fc.beforeEach(reset), fc.afterEach(reset)] });
});
