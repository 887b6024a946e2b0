// Path helpers. A clean path starts with "/" and has no empty, "." or ".." components. Hot path.

import { EtcdError, ErrorCode } from "./errors.ts";

/**
 * The maximum depth of a path in a request. etcd has no limit and uses gigabytes for a path of 100,000
 * levels. The store itself does not enforce this limit, because every member must apply any committed entry
 * identically.
 */
export const MAX_PATH_DEPTH = 1_000;

const SLASH = 0x2f;
const DOT = 0x2e;

/**
 * Returns a path's canonical form: a leading slash, no trailing slash except for the root, and no `.`, `..`
 * or empty components. A clean path is returned unchanged.
 *
 * @throws {EtcdError} 209, with index 0, if the path has more than `MAX_PATH_DEPTH` levels.
 */
export function cleanPath(path: string): string {
  const clean = canonicalPath(path);
  if (clean.length > MAX_PATH_DEPTH && cleanDepth(clean) > MAX_PATH_DEPTH) {
    throw new EtcdError(ErrorCode.InvalidField, `key has more than ${MAX_PATH_DEPTH} levels`, 0);
  }
  return clean;
}

/** Like `cleanPath`, but without the depth limit. */
export function canonicalPath(path: string): string {
  return cleanDepth(path) === -1 ? cleanSlowly(path) : path;
}

/** Reports whether `path` is a strict descendant of `directory`. Both must be clean. */
export function isBelow(path: string, directory: string): boolean {
  if (directory.length === 1) return path.length > 1;
  return (
    path.length > directory.length &&
    path.charCodeAt(directory.length) === SLASH &&
    path.startsWith(directory)
  );
}

/**
 * Reports whether a component of `path` under `directory` starts with `_`. `directory` is `path` or an
 * ancestor.
 */
export function isHiddenBelow(path: string, directory: string): boolean {
  return path.includes("/_", directory.length === 1 ? 0 : directory.length);
}

/** Returns the name of the in-order key that is created at `index`. */
export function inOrderName(index: number): string {
  return index.toString().padStart(20, "0");
}

/** Returns the number of components in a path, or -1 if it is not clean. */
function cleanDepth(path: string): number {
  const length = path.length;
  if (length === 0 || path.charCodeAt(0) !== SLASH) return -1;
  if (length === 1) return 0;
  if (path.charCodeAt(length - 1) === SLASH) return -1;
  let depth = 1;
  let componentStart = 1;
  for (let i = 1; i < length; i++) {
    const code = path.charCodeAt(i);
    if (code === DOT && i === componentStart && isDots(path, i)) return -1;
    if (code !== SLASH) continue;
    if (i === componentStart) return -1;
    componentStart = i + 1;
    depth++;
  }
  return depth;
}

/** Reports whether the component at `start`, which begins with a dot, is `.` or `..`. */
function isDots(path: string, start: number): boolean {
  const end = path.charCodeAt(start + 1) === DOT ? start + 2 : start + 1;
  return end === path.length || path.charCodeAt(end) === SLASH;
}

function cleanSlowly(path: string): string {
  const components: string[] = [];
  for (const component of path.split("/")) {
    if (component === "" || component === ".") continue;
    if (component === "..") components.pop();
    else components.push(component);
  }
  return `/${components.join("/")}`;
}

/** Reports whether a name starts with `_`, which hides the node from listings. */
export function isHiddenName(name: string): boolean {
  return name.charCodeAt(0) === 0x5f;
}
