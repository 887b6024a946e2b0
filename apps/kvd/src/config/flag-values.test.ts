import { expect, test } from "vitest";
import { duration } from "./flag-values.ts";

test.each([
  ["0", 0],
  ["30", 30_000],
  ["1m30s", 90_000],
  ["500ms", 500],
  ["1d1.5h", 91_800_000],
  ["1h30", undefined],
  ["-1", undefined],
  ["", undefined],
])("parses the duration %j as %j ms", (text, durationMs) => {
  expect(duration.safeParse(text).data).toBe(durationMs);
});
