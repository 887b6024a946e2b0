// Key paths. A root is a clean key without a trailing slash, and "" is the top directory. A relative key starts with
// a slash, or is "" for the root itself, so `root + key` is always the absolute key.

import { cleanKey } from "@kv/client/internal";

/** Returns a key as a root. @throws {ClientError} E_CONFIG if it contains `.` or `..` */
export function rootOf(key: string): string {
  return cleanKey(key);
}

/** Removes trailing slashes, and leaves the rest as the user typed it. */
export function trimSlashes(key: string): string {
  return key.replace(/\/+$/, "");
}

/** Returns the directory of a key: "" for a key in the root. */
export function parentOf(key: string): string {
  return key.slice(0, Math.max(0, key.lastIndexOf("/")));
}

/** Returns the directories above a key, outermost first and without the root. */
export function parentsOf(key: string): string[] {
  const parents: string[] = [];
  for (let end = key.indexOf("/", 1); end > 0; end = key.indexOf("/", end + 1))
    parents.push(key.slice(0, end));
  return parents;
}

/** Reports whether `key` is `root` or below it. */
export function isWithin(key: string, root: string): boolean {
  return key === root || key.startsWith(`${root}/`);
}

/** Returns the deepest path that is at or above all keys. */
export function commonPath(keys: readonly string[]): string {
  let path = keys[0] ?? "";
  for (const key of keys) while (path !== "" && !isWithin(key, path)) path = parentOf(path);
  return path;
}

/** Reports whether a relative key has a name that starts with `_`. */
export function isHidden(key: string): boolean {
  return key.includes("/_");
}
