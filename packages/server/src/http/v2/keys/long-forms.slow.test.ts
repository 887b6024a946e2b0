import process from "node:process";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { encodeRequest } from "../../../entries/v2/request-codec.ts";
import { isLongKeyRequest, parseInSlices, parseKeyRequest, type RawKeyRequest } from "./parse-key-request.ts";
import { SLICE_UNITS } from "../../../scheduling/time-slicing.ts";

/** Returns input longer than two slices. `shift` moves the slice boundaries within `unit`. */
function long(unit: string, shift: number): string {
  return "a".repeat(shift) + unit.repeat(Math.ceil((2 * SLICE_UNITS) / unit.length));
}

function raw(form: string): RawKeyRequest {
  return { method: "PUT", key: "/a", query: "prevExist=true", form };
}

function inSlices(request: RawKeyRequest): { readonly stepCount: number; readonly outcome: unknown } {
  const slices = parseInSlices(request, () => 0n);
  for (let stepCount = 0; ; stepCount++) {
    try {
      const { done, value } = slices.next();
      if (done === true) return { stepCount, outcome: Buffer.from(encodeRequest(value.request)) };
    } catch (error) {
      return { stepCount, outcome: error };
    }
  }
}

function atOnce(request: RawKeyRequest): unknown {
  try {
    return Buffer.from(encodeRequest(parseKeyRequest(request, () => 0n).request));
  } catch (error) {
    return error;
  }
}

/** Compares buffers without printing megabytes on failure. */
function isSame(one: unknown, other: unknown): boolean {
  return Buffer.isBuffer(one) && Buffer.isBuffer(other) && one.equals(other);
}

const UNITS: readonly [what: string, unit: string][] = [
  ["text", "abc"],
  ["blanks", "+"],
  ["escapes", "%41"],
  ["characters of several bytes", "\xf0\x9f\x98\x80"],
  ["characters of several bytes, escaped", "%E2%82%AC"],
  ["bytes that are no text", "\xff\x80"],
  ["bytes that are no text, escaped", "%FFa%C3"],
];

test.each(UNITS)(
  "sliced and unsliced parsing agree on a long value of %s, for any slice boundary",
  (_, unit) => {
    for (let shift = 0; shift < 5; shift++) {
      const request = raw(`value=${long(unit, shift)}&ttl=5&prevValue=${long(unit, 0)}`);
      const { outcome } = inSlices(request);

      expect(isLongKeyRequest(request)).toBe(true);
      expect(isSame(outcome, atOnce(request))).toBe(true);
    }
  },
);

test.each([
  ["a bad escape", `value=${long("%41", 1)}%4`],
  ["a bad escape in a name that means nothing", `${long("%41", 2)}%zz=1`],
  ["a semicolon", `value=${long("a", 0)};`],
  ["too many parameters", "a=%41&".repeat(50_000)],
  ["a number that is none", `ttl=${long("9", 0)}`],
])("sliced and unsliced parsing give the same error for %s", (_, form) => {
  expect(inSlices(raw(form)).outcome).toStrictEqual(atOnce(raw(form)));
  expect(atOnce(raw(form))).toBeInstanceOf(Error);
});

test("yields once per slice of a long form", () => {
  const ten = "\xff".repeat(10 * SLICE_UNITS);

  // one pass for the bytes and one for the text
  expect(inSlices(raw(`value=${ten}`)).stepCount).toBeGreaterThanOrEqual(20);
  expect(inSlices(raw(`${"a=%FF&".repeat(9_000)}value=${ten}`)).stepCount).toBeGreaterThanOrEqual(20);
});

function collectedHeapBytes(): number {
  setFlagsFromString("--expose-gc");
  const collect: unknown = runInNewContext("gc");
  if (typeof collect === "function") collect();
  return process.memoryUsage().heapUsed;
}

test("a stored value does not retain the prevValue from the same form", () => {
  const [value, prevValue] = ["v".repeat(SLICE_UNITS / 2), "p".repeat(SLICE_UNITS / 2)];
  const before = collectedHeapBytes();

  const stored = Array.from({ length: 50 }, () => {
    const form = Buffer.from(`prevValue=${prevValue}&value=${value}`).toString("latin1");
    return parseKeyRequest(raw(form), () => 0n).request.val;
  });

  expect((collectedHeapBytes() - before) / value.length).toBeLessThan(75);
  expect(stored.every((text) => text === value)).toBe(true);
});
