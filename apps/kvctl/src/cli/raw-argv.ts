// Recovers non-UTF-8 bytes in command-line arguments. Node.js decodes argv as UTF-8 and loses invalid bytes,
// so a script saved in Latin-1 would otherwise write the wrong keys and values.

import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";

/** The character that Node.js substitutes for invalid bytes. */
const LOST = "\ufffd";
/** The client represents a raw byte in a key or value as a lone surrogate, U+DC80 to U+DCFF. */
const RAW_BYTE_BASE = 0xdc00;
const CHARACTER_BYTES_MAX = 4;

/** Returns `words` with their original bytes restored. This works only on Linux. */
export function asTyped(
  words: readonly string[],
  commandLine: () => Buffer = readCommandLine,
): readonly string[] {
  if (!words.some((word) => word.includes(LOST))) return words;
  // latin1 maps each byte to one character and back. Each argument ends with NUL.
  const all = commandLine().toString("latin1").replace(/\0$/, "").split("\0");
  const typed = all.slice(all.length - words.length).map((word) => Buffer.from(word, "latin1"));
  return words.map((word, at) => {
    const bytes = typed[at];
    return bytes !== undefined && word.includes(LOST) && bytes.toString() === word ? textOf(bytes) : word;
  });
}

function readCommandLine(): Buffer {
  try {
    return readFileSync("/proc/self/cmdline");
  } catch {
    return Buffer.alloc(0); // no /proc on this system
  }
}

/** Decodes UTF-8, mapping each invalid byte to a lone surrogate. */
function textOf(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString(); // the argument contained a literal U+FFFD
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
