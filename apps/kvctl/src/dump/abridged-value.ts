// Shortens a value to fit on one line of a confirmation.

import { textToBytes } from "@kv/store";

const WHOLE_MAX = 60;
const EXCERPT_LENGTH = 40;
/** How much of the common start of two values precedes their first difference. */
const CONTEXT_LENGTH = 10;

const NOT_TEXT = /[^\P{Cc}\t\n\r]|\p{Cs}/u;

/** Formats `value`. An excerpt includes its first difference from `other`, the value on the other side of the change. */
export function abridge(value: string, other: string = ""): string {
  const size = (): number => textToBytes(value).length;
  if (NOT_TEXT.test(value)) return `(binary, ${size()} bytes)`;
  if (value.length <= WHOLE_MAX) return JSON.stringify(value);
  let common = 0;
  while (common < value.length && value[common] === other[common]) common++;
  const start = common < EXCERPT_LENGTH - CONTEXT_LENGTH ? 0 : common - CONTEXT_LENGTH;
  const end = start + EXCERPT_LENGTH;
  // A cut may split a surrogate pair.
  const excerpt = JSON.stringify(value.slice(start, end).replaceAll(/\p{Cs}/gu, ""));
  return `${start > 0 ? "..." : ""}${excerpt}${end < value.length ? "..." : ""} (${size()} bytes)`;
}
