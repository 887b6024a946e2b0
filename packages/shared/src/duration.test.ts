import { expect, test } from "vitest";
import { parseGoDurationMs } from "./duration.ts";

test.each([
  ["1m30s", 90_000],
  [".5h", 1_800_000],
  ["1.s", 1_000],
  ["1000µs1000μs1000us", 3],
  ["0ms", 0],
])("parses %s", (text, durationMs) => {
  expect(parseGoDurationMs(text)).toBe(durationMs);
});

test.each(["", "1", "s", "-1s", "1s ", " 1s", "1s2", "1.2.3s", "1sec", "1constructor"])(
  "rejects %j",
  (text) => {
    expect(parseGoDurationMs(text)).toBeNull();
  },
);

test("accepts days only on request", () => {
  expect([parseGoDurationMs("1d"), parseGoDurationMs("1d", { allowsDays: true })]).toEqual([
    null,
    86_400_000,
  ]);
});
