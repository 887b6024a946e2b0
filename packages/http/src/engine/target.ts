// Parses the target of a request line.

import { decodePath, findBadEscape } from "./url-escapes.ts";

/** A parsed request target. */
export interface Target {
  readonly rawPath: string;
  readonly path: string;
  readonly query: string;
}

/**
 * Parses a target in origin form (`/path?query`) or absolute form.
 *
 * @returns null if it has no path or the path has an invalid escape.
 */
export function parseTarget(url: string): Target | null {
  const start = url.startsWith("/") ? 0 : pathStart(url);
  if (start < 0) return null;
  const queryAt = url.indexOf("?", start);
  const rawPath = url.slice(start, queryAt < 0 ? url.length : queryAt);
  if (findBadEscape(rawPath) >= 0) return null;
  return { rawPath, path: decodePath(rawPath), query: queryAt < 0 ? "" : url.slice(queryAt + 1) };
}

/** Returns the offset of the path in an absolute http or https URL, or -1. Only proxies send this form. */
function pathStart(url: string): number {
  const origin = /^https?:\/\/[\x21-\x2e\x30-\x7e]*(?=\/)/i.exec(url);
  return origin === null ? -1 : origin[0].length;
}
