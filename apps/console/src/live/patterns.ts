// Maps read permissions to the directories to watch and display.

import { isAtOrBelow } from "../keys/path.ts";

/** The server's limit for one stream. */
const STREAM_LIMIT = 64;

/**
 * Returns the outermost fully readable directories, which may not exist. The root is "". Both `/a/*` and
 * `/a*` give `/a`: clients that read the directory itself need the second form.
 */
export function readableDirectories(patterns: readonly string[]): readonly string[] {
  if (patterns.some((pattern) => pattern === "*" || pattern === "/*")) return [""];
  const directories = patterns
    .filter((pattern) => pattern.endsWith("*"))
    .map((pattern) => pattern.replace(/\/?\*$/, ""));
  return [...new Set(directories)].filter(
    (one, _index, all) => !all.some((other) => one !== other && one.startsWith(`${other}/`)),
  );
}

/** Returns `key` if it is fully readable, and otherwise the readable directories under it. */
export function readableBelow(patterns: readonly string[], key: string): readonly string[] {
  if (patterns.some((pattern) => pattern.endsWith("*") && `${key}/`.startsWith(pattern.slice(0, -1))))
    return [key];
  return readableDirectories(patterns).filter((directory) => isAtOrBelow(directory, key));
}

/** Returns the readable directories at or under `key` that one stream covers. The rest are polled. */
export function watchedDirectories(patterns: readonly string[], key: string = ""): readonly string[] {
  return readableBelow(patterns, key).slice(0, STREAM_LIMIT);
}
