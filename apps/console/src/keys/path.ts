// Key path helpers. The root is "". As in the server's listings, invalid UTF-8 bytes map to the unpaired
// surrogates U+DC80 to U+DCFF, so that every key can be opened.

import { bytesToText, isStrayByte, STRAY_BYTE_BASE } from "@kv/shared/byte-strings";

const ESCAPED = /\p{Surrogate}|[^\S ]/gu;

/** Percent-encodes each part of a key, for URLs and fragments. */
export function encodeKey(key: string): string {
  return key.replace(/\p{Surrogate}|[^/\p{Surrogate}]+/gu, (part) => {
    const unit = part.charCodeAt(0);
    return part.length === 1 && isStrayByte(unit)
      ? `%${(unit - STRAY_BYTE_BASE).toString(16).toUpperCase()}`
      : encodeURIComponent(part.toWellFormed());
  });
}

/** The inverse of {@link encodeKey}. */
export function decodeKey(text: string): string {
  return text.replace(/(?:%[0-9a-f]{2})+/gi, (escapes) =>
    bytesToText(Uint8Array.from(escapes.slice(1).split("%"), (hex) => Number.parseInt(hex, 16))),
  );
}

/** Quotes a key as one shell word. Invalid bytes and whitespace other than spaces use the `$'\xNN'` syntax of bash and zsh. */
export function shellWord(key: string): string {
  if (/^[\w/.:@%+=,-]+$/.test(key)) return key;
  if (key.search(ESCAPED) < 0) return `'${key.replaceAll("'", String.raw`'\''`)}'`;
  const escaped = key.replaceAll(/[\\']/g, String.raw`\$&`).replaceAll(ESCAPED, (character) =>
    encodeKey(character)
      .toLowerCase()
      .replaceAll("%", String.raw`\x`),
  );
  return `$'${escaped}'`;
}

/** Normalizes user input to one leading slash and no trailing slash. */
export function tidyKey(text: string): string {
  const parts = text.split("/").filter((part) => part !== "");
  return parts.map((part) => `/${part}`).join("");
}

/** Returns the last path segment. */
export function nameOf(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/** Returns the parent directory, which is "" for children of the root. */
export function parentOf(key: string): string {
  return key.slice(0, Math.max(0, key.lastIndexOf("/")));
}

/** Whether `key` is `directory` or below it. */
export function isAtOrBelow(key: string, directory: string): boolean {
  return key.startsWith(directory) && (key.length === directory.length || key[directory.length] === "/");
}

/** Reports whether a key is hidden from listings and from watches on its ancestors. */
export function isHidden(key: string): boolean {
  return key.includes("/_");
}
