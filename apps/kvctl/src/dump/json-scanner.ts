// Finds positions in JSON text. `JSON.parse` does not report where a value starts or ends, and it omits the
// position from some syntax errors.

/** The property names and array indexes that lead from the top-level value to a nested one. */
export type JsonPath = readonly (string | number)[];

/** Where a scan stopped: after the value if it is valid, otherwise at the first invalid token. */
export interface ScanResult {
  readonly isValid: boolean;
  readonly offset: number;
}

const WHITESPACE = /[ \t\r\n]*/y;
// Unescaped characters are U+0020 and above, except the quote and the backslash (RFC 8259, section 7).
const STRING = /"[ !#-[\]-\uffff]*(?:\\(?:["\\/bfnrt]|u[\da-fA-F]{4})[ !#-[\]-\uffff]*)*"/y;
const LITERAL = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;

/**
 * Scans the JSON value that begins at `start`, and calls `onValue` at the start of it and of each nested
 * value. The path is valid only during the call.
 */
export function scanJson(
  text: string,
  start: number,
  onValue?: (path: JsonPath, offset: number) => void,
): ScanResult {
  const tokens = new Tokens(text, start);
  // One element per open container: the current index of an array, or the current name of an object.
  const path: (string | number)[] = [];
  for (;;) {
    if (typeof path.at(-1) === "string") {
      const name = tokens.take(STRING);
      if (name === null || !tokens.skip(":")) return { isValid: false, offset: tokens.next() };
      path[path.length - 1] = String(JSON.parse(name));
    }
    onValue?.(path, tokens.next());
    const isObject = tokens.skip("{");
    if (isObject || tokens.skip("[")) {
      if (!tokens.skip(isObject ? "}" : "]")) {
        path.push(isObject ? "" : 0);
        continue;
      }
    } else if ((tokens.take(STRING) ?? tokens.take(LITERAL)) === null) {
      return { isValid: false, offset: tokens.next() };
    }
    while (path.length > 0 && tokens.skip(typeof path.at(-1) === "string" ? "}" : "]")) path.pop();
    const current = path.at(-1);
    if (current === undefined) return { isValid: true, offset: tokens.end };
    if (!tokens.skip(",")) return { isValid: false, offset: tokens.next() };
    if (typeof current === "number") path[path.length - 1] = current + 1;
  }
}

/** Returns the offset of the value at `path` within the JSON value that begins at `start`. */
export function offsetOf(text: string, start: number, path: JsonPath): number {
  let found = start;
  scanJson(text, start, (current, offset) => {
    if (current.length === path.length && current.every((step, i) => step === path[i])) found = offset;
  });
  return found;
}

class Tokens {
  readonly #text: string;
  /** The offset after the last token that was consumed. */
  end: number;

  constructor(text: string, start: number) {
    this.#text = text;
    this.end = start;
  }

  next(): number {
    WHITESPACE.lastIndex = this.end;
    WHITESPACE.test(this.#text);
    return WHITESPACE.lastIndex;
  }

  /** Consumes and returns the next token if it matches the sticky `pattern`. */
  take(pattern: RegExp): string | null {
    pattern.lastIndex = this.next();
    const token = pattern.exec(this.#text)?.[0] ?? null;
    if (token !== null) this.end = pattern.lastIndex;
    return token;
  }

  /** Consumes the next token if it is `character`. */
  skip(character: string): boolean {
    const offset = this.next();
    if (this.#text[offset] !== character) return false;
    this.end = offset + 1;
    return true;
  }
}
