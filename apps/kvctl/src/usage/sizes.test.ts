import { expect, test } from "vitest";
import { formatSizeWord, parseSize } from "./sizes.ts";

test("parses decimal and binary units", () => {
  const sizes = { "0": 0, "12B": 12, "1.5kB": 1_500, "2 mb": 2e6, "50MiB": 50 * 2 ** 20, "1Gi": 2 ** 30 };
  for (const [text, sizeBytes] of Object.entries(sizes)) expect(parseSize(text), text).toBe(sizeBytes);
});

test.each(["", "-1", "1.5", "MiB", "1e3", "5iB", "1,5MB", "50%", "99999TiB"])("rejects '%s'", (text) => {
  expect(() => parseSize(text)).toThrow("expected a size");
});

test("formats a size as it was written", () => {
  for (const text of ["0B", "1023B", "1KiB", "1.5MiB", "50GiB"])
    expect(formatSizeWord(parseSize(text))).toBe(text);
});
