// Computes a one-line diff of two strings, with a little context.

import type { Parts } from "../parts/whitespace.ts";

const AROUND_UNITS = 12;
const LINE_UNITS = 200;

/** Splits both strings into the end of the common prefix, the part that differs, and the start of the common suffix. */
export function difference(old: string, now: string): readonly [old: Parts, now: Parts] {
  const shortest = Math.min(old.length, now.length);
  let start = 0;
  while (start < shortest && old.charCodeAt(start) === now.charCodeAt(start)) start++;
  let end = 0;
  while (
    end < shortest - start &&
    old.charCodeAt(old.length - 1 - end) === now.charCodeAt(now.length - 1 - end)
  )
    end++;
  return [partsOf(old, start, old.length - end), partsOf(now, start, now.length - end)];
}

function partsOf(text: string, start: number, end: number): Parts {
  const from = Math.max(0, start - AROUND_UNITS);
  const before = (from > 0 ? "…" : "") + text.slice(from, start);
  return [before, shortened(text.slice(start, end)), shortened(text.slice(end))];
}

function shortened(text: string): string {
  return text.length > LINE_UNITS ? `${text.slice(0, LINE_UNITS)}…` : text;
}
