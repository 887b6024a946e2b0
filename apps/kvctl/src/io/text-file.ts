// Files that people write by hand: read whole, in whatever encoding says so itself.

import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { KvctlError } from "./errors.ts";

/**
 * The bytes of a file.
 *
 * @throws {KvctlError} E_FILE that names the file and the reason
 */
export function readOwnFile(path: string): Buffer {
  try {
    // Not node:fs/promises, which takes 6 to 12 ms to load (bench machine).
    return readFileSync(path);
  } catch (cause) {
    throw new KvctlError("E_FILE", `open ${path}: ${systemReason(cause)}`, { cause });
  }
}

/** Why the system refuses, without code and call: `permission denied`. */
export function systemReason(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  if ("code" in cause && cause.code === "EISDIR") return "is a directory";
  return /^E[A-Z0-9]+: ([^,]+)/.exec(cause.message)?.[1] ?? cause.message;
}

/**
 * UTF-8, or UTF-16 with a byte-order mark, as editors and PowerShell write it; without that mark.
 *
 * @throws {KvctlError} E_FILE that says in which line, and where in it, there is something else; `name`: what is read
 */
export function decodeText(bytes: Uint8Array, name: string): string {
  const utf16 = utf16Of(bytes);
  if (utf16 !== null) return new TextDecoder(utf16).decode(bytes);
  if (!isUtf8(bytes)) {
    if (bytes[0] === 0x1f && bytes[1] === 0x8b) throw notText(name, "is compressed: unpack it with gunzip");
    const { line, byte } = firstForeignByte(bytes);
    throw notText(name, `line ${line}, byte ${byte} is not UTF-8: save it as UTF-8`);
  }
  const text = new TextDecoder().decode(bytes);
  if (text.includes("\0")) {
    const line = text.slice(0, text.indexOf("\0")).split("\n").length;
    throw notText(name, `line ${line} has a NUL, as UTF-16 without a byte-order mark has: save it as UTF-8`);
  }
  return text;
}

/** The encoding that a byte-order mark stands for, if it is UTF-16. */
export function utf16Of([first, second]: Uint8Array): "utf-16le" | "utf-16be" | null {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : null;
}

function notText(name: string, problem: string): KvctlError {
  return new KvctlError("E_FILE", `Error:  ${name}: ${problem}`);
}

/** Where decoding has to put a replacement character that is not there; counted from 1. */
function firstForeignByte(bytes: Uint8Array): { readonly line: number; readonly byte: number } {
  let line = 1;
  let lineStart = 0;
  for (;;) {
    const lineEnd = bytes.indexOf(0x0a, lineStart);
    const content = bytes.subarray(lineStart, lineEnd < 0 ? bytes.length : lineEnd);
    if (!isUtf8(content) || lineEnd < 0) return { line, byte: foreignOffset(content) + 1 };
    line++;
    lineStart = lineEnd + 1;
  }
}

function foreignOffset(line: Uint8Array): number {
  let offset = 0;
  for (const character of new TextDecoder("utf-8", { ignoreBOM: true }).decode(line)) {
    const length = Buffer.byteLength(character);
    if (character === "\ufffd" && !isUtf8(line.subarray(offset, offset + length))) break;
    offset += length;
  }
  return offset;
}
