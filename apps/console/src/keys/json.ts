// Formats JSON by changing only the whitespace between tokens, so large numbers keep their precision.

/** A token's kind, for highlighting. */
export type TokenKind = "name" | "text" | "number" | "word" | "mark";

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/gs;
const INDENT = "  ";

/** Reports whether text is a JSON object or array. Scalars are treated as plain text. */
export function isJson(text: string): boolean {
  if (!/^\s*[{[]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** The spacing of single-line JSON, restored on save. */
export interface OneLine {
  readonly afterColon: string;
  readonly afterComma: string;
  /** Whitespace after the last token. */
  readonly end: string;
}

/** Detects spacing from the first colon and comma. Returns null for multi-line JSON. */
export function oneLineOf(json: string): OneLine | null {
  const content = json.trimEnd();
  if (/[\n\r]/.test(content)) return null;
  return {
    afterColon: spaceAfter(":", json),
    afterComma: spaceAfter(",", json),
    end: json.slice(content.length),
  };
}

function spaceAfter(mark: string, json: string): string {
  for (const { 0: token, index } of json.matchAll(TOKEN)) {
    if (token === mark) return json[index + 1] === " " ? " " : "";
  }
  return "";
}

/** Formats JSON with one member per line. */
export function spreadJson(json: string): string {
  const parts: string[] = [];
  let depth = 0;
  let previous = "";
  for (const [token] of json.matchAll(TOKEN)) {
    const isEnd = token === "}" || token === "]";
    if (isEnd) depth--;
    const isFirst = previous === "{" || previous === "[";
    const isNewLine = isEnd ? !isFirst : isFirst || previous === ",";
    if (isNewLine) parts.push(`\n${INDENT.repeat(depth)}`);
    else if (previous === ":") parts.push(" ");
    parts.push(token);
    if (token === "{" || token === "[") depth++;
    previous = token;
  }
  return parts.join("");
}

/** Formats JSON on a single line. */
export function joinJson(json: string, { afterColon, afterComma, end }: OneLine): string {
  const tokens = Array.from(json.matchAll(TOKEN), ([token]) => {
    if (token === ":") return token + afterColon;
    return token === "," ? token + afterComma : token;
  });
  return tokens.join("") + end;
}

/** Yields the tokens of JSON text, including whitespace. */
export function* tokensOf(json: string): Generator<readonly [kind: TokenKind, text: string]> {
  let end = 0;
  for (const match of json.matchAll(TOKEN)) {
    const [token] = match;
    if (match.index > end) yield ["mark", json.slice(end, match.index)];
    end = match.index + token.length;
    yield [kindOf(token, json, end), token];
  }
  if (end < json.length) yield ["mark", json.slice(end)];
}

function kindOf(token: string, json: string, end: number): TokenKind {
  if (token.startsWith('"')) {
    let at = end;
    while (at < json.length && /\s/.test(json.charAt(at))) at++;
    return json[at] === ":" ? "name" : "text";
  }
  if (/^[{}[\],:]$/.test(token)) return "mark";
  return /^[-\d]/.test(token) ? "number" : "word";
}
