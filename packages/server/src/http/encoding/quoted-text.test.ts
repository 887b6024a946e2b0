import { quoteJson } from "@kv/store/internal";
import { expect, test } from "vitest";
import { quotedText } from "./quoted-text.ts";
import { SLICE_UNITS } from "../../scheduling/time-slicing.ts";

test.each(["", "a", `a${"😀".repeat(600_000)}`, "\udcff<".repeat(600_000)])(
  "matches unsliced quoting: %.10j",
  async (text) => {
    const chunks = await quotedText(text);

    expect(Buffer.concat(chunks).equals(Buffer.from(quoteJson(text)))).toBe(true);
    expect(chunks.length > 1).toBe(text.length > SLICE_UNITS);
  },
);

test("yields to the event loop between slices", async () => {
  let iterationCount = 0;
  let isDone = false;
  const count = (): void => {
    iterationCount++;
    if (!isDone) setImmediate(count);
  };
  setImmediate(count);

  const chunks = await quotedText("\udcff".repeat(10 * SLICE_UNITS));
  isDone = true;

  expect(chunks).toHaveLength(12);
  expect(iterationCount).toBeGreaterThanOrEqual(9);
});
