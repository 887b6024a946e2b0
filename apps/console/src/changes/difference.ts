// Computes a one-line diff of two strings, with a little context.

const AROUND_UNITS = 12;
const LINE_UNITS = 200;

/** A string split into common prefix, changed part and common suffix. */
export type Parts = readonly [before: string, middle: string, after: string];

/** Trims both strings to the part that differs, and collapses whitespace into single spaces. */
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
  const middle =
    end - start > LINE_UNITS ? `${text.slice(start, start + LINE_UNITS)}…` : text.slice(start, end);
  const after = text.slice(end, end + LINE_UNITS);
  return [onOneLine(before), onOneLine(middle), onOneLine(after)];
}

function onOneLine(text: string): string {
  return text.replace(/\s+/g, " ");
}
