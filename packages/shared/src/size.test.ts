import { expect, test } from "vitest";
import { formatSize } from "./size.ts";

test.each([
  [0, "0 B"],
  [1_023, "1023 B"],
  [1_024, "1 KiB"],
  [500_000, "488.3 KiB"],
  [2 ** 50, "1024 TiB"],
])("formats %d bytes", (sizeBytes, text) => {
  expect(formatSize(sizeBytes)).toBe(text);
});
