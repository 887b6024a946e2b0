// Decodes invalid UTF-8 exactly as `bytesToText` does, but several times faster for long input. That function must run
// without `Buffer`, which is the only way to build a string with lone surrogates in one step.

import { Buffer } from "node:buffer";
import { writeUtf16 } from "@kv/shared/byte-strings";

/** Decodes UTF-8, and maps each invalid byte b to the lone surrogate U+DC00 + b. */
export function decodeInvalidUtf8(bytes: Uint8Array): string {
  const out = Buffer.allocUnsafe(2 * bytes.length);
  return out.toString("utf16le", 0, writeUtf16(out, 0, bytes));
}
