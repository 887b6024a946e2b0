import * as fc from "fast-check";
import { expect, test } from "vitest";
import { NESTING_MAX, offsetOf, scanJson } from "./json-scanner.ts";

function parses(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch (error) {
    if (error instanceof SyntaxError) return false;
    throw error;
  }
}

test("agrees with JSON.parse on valid and corrupted text", async () => {
  const insertion = fc.constantFrom("", ",", ":", '"', "\\", "{", "}", "[", "]", "0", "-", "\n");
  await fc.assert(
    fc.property(fc.jsonValue(), fc.nat(), fc.nat(1), insertion, (value, position, removed, inserted) => {
      const valid = JSON.stringify(value, null, 1);
      const at = position % valid.length;
      const text = valid.slice(0, at) + inserted + valid.slice(at + removed);

      const { outcome, offset } = scanJson(text, 0);

      expect(scanJson(`${valid}\n{}`, 0)).toEqual({ outcome: "valid", offset: valid.length });
      expect(outcome === "valid" && text.slice(offset).trim() === "").toBe(parses(text));
    }),
  );
});

const nested = (depth: number): string => `${'{"a":'.repeat(depth)}1${"}".repeat(depth)}`;

test("stops at the nesting limit instead of overflowing the stack", () => {
  expect(scanJson(nested(NESTING_MAX), 0).outcome).toBe("valid");
  expect(scanJson(nested(100_000), 0)).toEqual({ outcome: "too-deep", offset: 5 * NESTING_MAX });
});

test("finds a nested value by its path", () => {
  const text = '{"a": [[], {"b": 1}, {"b": 2}]}';

  expect(offsetOf(text, 0, ["a", 2, "b"])).toBe(text.indexOf("2"));
});
