// Path normalization. A path with an empty, `.` or `..` component is redirected to its canonical form instead
// of being served, which prevents traversal out of a resource. Only `isCleanPath` is on the hot path.

import { textToBytes } from "@kv/store";
import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";

/** Reports whether a decoded path starts with a slash and has no empty, `.` or `..` component. */
export function isCleanPath(path: string): boolean {
  if (!path.startsWith("/") || path.includes("//")) return false;
  for (let at = path.indexOf("/."); at >= 0; at = path.indexOf("/.", at + 2)) {
    const dots = path[at + 2] === "." ? 2 : 1;
    const after = at + 1 + dots;
    if (after === path.length || path[after] === "/") return false;
  }
  return true;
}

/** Returns the canonical form of a path. A trailing slash is preserved. */
export function cleanPath(path: string): string {
  const kept: string[] = [];
  for (const part of path.split("/")) {
    if (part === "" || part === ".") continue;
    if (part === "..") kept.pop();
    else kept.push(part);
  }
  const clean = `/${kept.join("/")}`;
  return path.endsWith("/") && clean !== "/" ? `${clean}/` : clean;
}

/** Builds a 301 redirect to the canonical path, for any method. */
export function redirectToCleanPath(request: HttpRequest): HttpResponse {
  // Only safe bytes from the client may reach the header. Otherwise the query is unchanged.
  const path = escapeBytes(textToBytes(cleanPath(request.path)), PLAIN_IN_PATH);
  const query = escapeBytes(Buffer.from(request.query, "latin1"), PLAIN_IN_QUERY);
  const location = query === "" ? path : `${path}?${query}`;
  const target: HttpHeaders = [["Location", location]];
  if (request.method !== "GET" && request.method !== "HEAD")
    return { status: 301, headers: target, body: null };
  return {
    status: 301,
    headers: [["Content-Type", "text/html; charset=utf-8"], ...target],
    body: `<a href="${escapeHtml(location)}">Moved Permanently</a>.\n\n`,
  };
}

/** Lookup table: 1 for each byte that needs no escaping in a path. */
const PLAIN_IN_PATH = tableOf(
  Buffer.from("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~$&+,/:;=@"),
);

/** Lookup table: 1 for each byte that needs no escaping in a query (printable ASCII). */
const PLAIN_IN_QUERY = tableOf(Array.from({ length: 0x7f - 0x21 }, (_, i) => 0x21 + i));

function tableOf(plain: Iterable<number>): Uint8Array {
  const table = new Uint8Array(256);
  for (const byte of plain) table[byte] = 1;
  return table;
}

const PERCENT = 0x25;
const HEX_DIGITS = Buffer.from("0123456789ABCDEF");

function escapeBytes(bytes: Uint8Array, plain: Uint8Array): string {
  const escaped = Buffer.allocUnsafe(bytes.length * 3);
  let end = 0;
  for (const byte of bytes) {
    if (plain[byte] === 1) {
      escaped[end++] = byte;
      continue;
    }
    escaped[end++] = PERCENT;
    escaped[end++] = HEX_DIGITS[byte >> 4] ?? 0;
    escaped[end++] = HEX_DIGITS[byte & 0xf] ?? 0;
  }
  return escaped.toString("latin1", 0, end);
}

function escapeHtml(text: string): string {
  return text
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replaceAll('"', "&#34;")
    .replaceAll("'", "&#39;");
}
