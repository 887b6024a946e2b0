// Finds positions in JSON text. `JSON.parse` does not report where a value starts or ends, and it omits the
// position from some syntax errors.

import { visit } from "jsonc-parser";

/** The property names and array indexes that lead from the top-level value to a nested one. */
export type JsonPath = readonly (string | number)[];

/** Where a scan stopped: after the value if it is valid, otherwise at the first token that it rejects. */
export interface ScanResult {
  readonly outcome: "valid" | "invalid" | "too-deep";
  readonly offset: number;
}

/** The most arrays and objects that may enclose each other. jsonc-parser recurses, and the stack is limited. */
export const NESTING_MAX = 2_000;

/** Thrown to leave `visit`, which otherwise continues to the end of the text. */
const STOP = new Error("the scan is complete");

/**
 * Scans the JSON value that begins at `start`, and calls `onValue` with the first token of it and of each nested
 * value.
 */
export function scanJson(
  text: string,
  start: number,
  onValue?: (path: JsonPath, offset: number, length: number) => void,
): ScanResult {
  let result: ScanResult = { outcome: "invalid", offset: start };
  let depth = 0;
  const stop = (outcome: ScanResult["outcome"], offset: number): never => {
    result = { outcome, offset: start + offset };
    throw STOP;
  };
  const open = (
    offset: number,
    length: number,
    _line: number,
    _column: number,
    path: () => JsonPath,
  ): void => {
    if (++depth > NESTING_MAX) stop("too-deep", offset);
    onValue?.(path(), start + offset, length);
  };
  // If the text ends inside a container, the closing token is empty and an error follows.
  const close = (offset: number, length: number): void => {
    if (--depth === 0 && length > 0) stop("valid", offset + length);
  };
  try {
    visit(
      text.slice(start),
      {
        onObjectBegin: open,
        onArrayBegin: open,
        onObjectEnd: close,
        onArrayEnd: close,
        onLiteralValue: (_value, offset, length, _line, _column, path) => {
          onValue?.(path(), start + offset, length);
          if (depth === 0) stop("valid", offset + length);
        },
        onError: (_code, offset) => stop("invalid", offset),
      },
      { disallowComments: true },
    );
  } catch (error) {
    if (error !== STOP) throw error;
  }
  return result;
}

/** Returns the offset of the value at `path` within the JSON value that begins at `start`. */
export function offsetOf(text: string, start: number, path: JsonPath): number {
  let found = start;
  scanJson(text, start, (current, offset) => {
    if (current.length === path.length && current.every((step, i) => step === path[i])) found = offset;
  });
  return found;
}
