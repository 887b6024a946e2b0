// Recovers non-UTF-8 bytes in command-line arguments. Node.js decodes argv as UTF-8 and loses invalid bytes,
// so a script saved in Latin-1 would otherwise write the wrong keys and values.

import { readFileSync } from "node:fs";
import { bytesToText } from "@kv/shared/byte-strings";

/** The character that Node.js substitutes for invalid bytes. */
const LOST = "\ufffd";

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
    return bytes !== undefined && word.includes(LOST) && bytes.toString() === word
      ? bytesToText(bytes)
      : word;
  });
}

function readCommandLine(): Buffer {
  try {
    return readFileSync("/proc/self/cmdline");
  } catch {
    return Buffer.alloc(0); // no /proc on this system
  }
}
