// Reads user-supplied files and decodes them as UTF-8 or UTF-16.

import { isUtf8 } from "node:buffer";
import { readFileSync, statSync } from "node:fs";
import { KvctlError } from "../errors/kvctl-error.ts";

/**
 * Reads a whole file.
 *
 * @throws {KvctlError} E_FILE with the path and the reason
 */
export function readUserFile(path: string): Buffer {
  try {
    // Avoid node:fs/promises, which takes 6 to 12 ms to load.
    return readFileSync(path);
  } catch (cause) {
    throw new KvctlError("E_FILE", `open ${path}: ${systemReason(cause)}`, { cause });
  }
}

/** Reports whether a file can be read again. A pipe would be empty, or would block. */
export function isRereadable(path: string): boolean {
  return statSync(path).isFile();
}

/** Returns the description in a system error, such as `permission denied`, without the code and syscall. */
export function systemReason(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  if ("code" in cause && cause.code === "EISDIR") return "is a directory";
  return /^E[A-Z0-9]+: ([^,]+)/.exec(cause.message)?.[1] ?? cause.message;
}

/**
 * Decodes UTF-8, or UTF-16 with a byte-order mark as PowerShell writes it, and strips the mark. `name`
 * identifies the input in errors.
 *
 * @throws {KvctlError} E_FILE with the position of the first invalid byte
 */
export function decodeText(bytes: Uint8Array, name: string): string {
  const utf16 = utf16Of(bytes);
  if (utf16 !== null) return new TextDecoder(utf16).decode(bytes);
  if (!isUtf8(bytes)) {
    if (bytes[0] === 0x1f && bytes[1] === 0x8b)
      throw notText(name, "input is gzip-compressed; decompress it with gunzip");
    const { line, byte } = firstInvalidByte(bytes);
    throw notText(name, `line ${line}, byte ${byte} is not valid UTF-8; save the file as UTF-8`);
  }
  const text = new TextDecoder().decode(bytes);
  if (text.includes("\0")) {
    const line = text.slice(0, text.indexOf("\0")).split("\n").length;
    throw notText(
      name,
      `line ${line} contains a NUL byte (UTF-16 without a byte-order mark?); save the file as UTF-8`,
    );
  }
  return text;
}

/** Returns the UTF-16 encoding that the byte-order mark indicates, or null. */
export function utf16Of([first, second]: Uint8Array): "utf-16le" | "utf-16be" | null {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : null;
}

function notText(name: string, problem: string): KvctlError {
  return new KvctlError("E_FILE", `Error:  ${name}: ${problem}`);
}

/** Returns the line and byte, counted from 1, of the first invalid UTF-8 sequence. */
function firstInvalidByte(bytes: Uint8Array): { readonly line: number; readonly byte: number } {
  let line = 1;
  let lineStart = 0;
  for (;;) {
    const lineEnd = bytes.indexOf(0x0a, lineStart);
    const content = bytes.subarray(lineStart, lineEnd < 0 ? bytes.length : lineEnd);
    if (!isUtf8(content) || lineEnd < 0) return { line, byte: invalidOffset(content) + 1 };
    line++;
    lineStart = lineEnd + 1;
  }
}

function invalidOffset(line: Uint8Array): number {
  let offset = 0;
  for (const character of new TextDecoder("utf-8", { ignoreBOM: true }).decode(line)) {
    const length = Buffer.byteLength(character);
    if (character === "\ufffd" && !isUtf8(line.subarray(offset, offset + length))) break;
    offset += length;
  }
  return offset;
}
