// The words of the command line as they were typed. Node reads them as UTF-8, and what is none is lost: a script that was
// saved in Latin-1 would write other names and values than it has.

import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";

/** What Node has put in the place of bytes that it could not read. */
const LOST = "\ufffd";
/** A lone surrogate U+DC80 to U+DCFF stands for the raw byte, as keys and values of the client have it. */
const RAW_BYTE_BASE = 0xdc00;
const CHARACTER_BYTES_MAX = 4;

/** `words` with the bytes that Node has lost, where the system still has them: Linux does. */
export function asTyped(
  words: readonly string[],
  commandLine: () => Buffer = readCommandLine,
): readonly string[] {
  if (!words.some((word) => word.includes(LOST))) return words;
  const all = splitAtNul(commandLine());
  const typed = all.slice(all.length - words.length);
  return words.map((word, at) => {
    const bytes = typed[at];
    return bytes !== undefined && word.includes(LOST) && bytes.toString() === word ? textOf(bytes) : word;
  });
}

function readCommandLine(): Buffer {
  try {
    return readFileSync("/proc/self/cmdline");
  } catch {
    return Buffer.alloc(0); // another system
  }
}

/** Each word ends with a NUL. */
function splitAtNul(bytes: Buffer): readonly Buffer[] {
  const words: Buffer[] = [];
  for (let start = 0; start < bytes.length;) {
    const end = bytes.indexOf(0, start);
    words.push(bytes.subarray(start, end < 0 ? bytes.length : end));
    start = end < 0 ? bytes.length : end + 1;
  }
  return words;
}

/** Character by character; a byte that is part of none stands alone. */
function textOf(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString(); // U+FFFD was typed
  let text = "";
  for (let at = 0; at < bytes.length;) {
    let length = 1;
    while (length <= CHARACTER_BYTES_MAX && !isUtf8(bytes.subarray(at, at + length))) length++;
    if (length <= CHARACTER_BYTES_MAX) text += bytes.toString("utf8", at, at + length);
    else text += String.fromCharCode(RAW_BYTE_BASE + (bytes[at] ?? 0));
    at += length <= CHARACTER_BYTES_MAX ? length : 1;
  }
  return text;
}
