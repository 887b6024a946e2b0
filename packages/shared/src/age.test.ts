import { expect, test } from "vitest";
import { formatAge } from "./age.ts";

test.each([
  [-1, "0 seconds", "0 sec"],
  [1_999, "1 second", "1 sec"],
  [119_999, "119 seconds", "119 sec"],
  [120_000, "2 minutes", "2 min"],
  [47 * 3_600_000, "47 hours", "47 hr"],
  [48 * 3_600_000, "2 days", "2 days"],
])("formats %d ms", (ageMs, long, short) => {
  expect([formatAge(ageMs), formatAge(ageMs, "short")]).toEqual([long, short]);
});
