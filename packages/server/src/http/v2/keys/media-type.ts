// Parses Content-Type with the same results and error messages as Go's mime package. Only form bodies are
// read, and a malformed header is an error.

/** A lower-case media type, or a parse error. */
export type MediaType =
  | { readonly type: string; readonly error: null }
  | { readonly type: null; readonly error: string };

const TOKEN = /^[!#$%&'*+\-.^_`|~0-9A-Za-z]+/;

/** Parses a Content-Type header. Parameters are validated and discarded. */
export function parseMediaType(header: string): MediaType {
  const semicolon = header.indexOf(";");
  const type = (semicolon < 0 ? header : header.slice(0, semicolon)).trim().toLowerCase();
  const error = typeError(type) ?? parametersError(semicolon < 0 ? "" : header.slice(semicolon));
  return error === null ? { type, error: null } : { type: null, error };
}

function typeError(type: string): string | null {
  const main = TOKEN.exec(type)?.[0] ?? "";
  if (main === "") return "mime: no media type";
  const rest = type.slice(main.length);
  if (rest === "") return null;
  if (!rest.startsWith("/")) return "mime: expected slash after first token";
  const sub = TOKEN.exec(rest.slice(1))?.[0] ?? "";
  if (sub === "") return "mime: expected token after slash";
  return rest.length === sub.length + 1 ? null : "mime: unexpected content after media subtype";
}

/** Validates `; name=value; name="value"`. One trailing semicolon is allowed. */
function parametersError(text: string): string | null {
  const names = new Set<string>();
  let rest = text.trim();
  while (rest !== "" && rest !== ";") {
    const name = /^;\s*([!#$%&'*+\-.^_`|~0-9A-Za-z]+)\s*=\s*/.exec(rest);
    const value = name === null ? null : parameterValueLength(rest.slice(name[0].length));
    if (name === null || value === null) return "mime: invalid media parameter";
    const lower = (name[1] ?? "").toLowerCase();
    if (names.has(lower)) return "mime: duplicate parameter name";
    names.add(lower);
    rest = rest.slice(name[0].length + value).trim();
  }
  return null;
}

/** Returns the length of the leading token or quoted string, or null if there is none. */
function parameterValueLength(text: string): number | null {
  const match = text.startsWith('"') ? /^"(?:[^"\\\r\n]|\\[^\r\n])*"/.exec(text) : TOKEN.exec(text);
  return match === null ? null : match[0].length;
}
