// Key path helpers. The root is "". As in the server's listings, invalid UTF-8 bytes map to the unpaired
// surrogates U+DC80 to U+DCFF, so that every key can be opened.

const STRAY_BYTE_BASE = 0xdc00;
const ESCAPED = /\p{Surrogate}|[^\S ]/gu;

/** Percent-encodes each part of a key, for URLs and fragments. */
export function encodeKey(key: string): string {
  return key.replace(/\p{Surrogate}|[^/\p{Surrogate}]+/gu, (part) => {
    const unit = part.charCodeAt(0);
    const isStray = part.length === 1 && unit >= STRAY_BYTE_BASE + 0x80 && unit <= STRAY_BYTE_BASE + 0xff;
    return isStray
      ? `%${(unit - STRAY_BYTE_BASE).toString(16).toUpperCase()}`
      : encodeURIComponent(part.toWellFormed());
  });
}

/** The inverse of {@link encodeKey}. */
export function decodeKey(text: string): string {
  return text.replace(/(?:%[0-9a-f]{2})+/gi, (escapes) => decoded(escapes) ?? decodeBytes(escapes));
}

function decoded(escapes: string): string | null {
  try {
    return decodeURIComponent(escapes);
  } catch {
    return null; // invalid UTF-8
  }
}

/** Decodes one character at a time, mapping each invalid byte to a surrogate. */
function decodeBytes(escapes: string): string {
  let text = "";
  for (let at = 0; at < escapes.length;) {
    const length = [3, 6, 9, 12].find(
      (size) => at + size <= escapes.length && decoded(escapes.slice(at, at + size)) !== null,
    );
    text +=
      length === undefined
        ? String.fromCharCode(STRAY_BYTE_BASE + Number.parseInt(escapes.slice(at + 1, at + 3), 16))
        : (decoded(escapes.slice(at, at + length)) ?? "");
    at += length ?? 3;
  }
  return text;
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
