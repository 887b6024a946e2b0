// Maps the keys of etcd's v3 API, which are arbitrary byte strings, to the visible files of the tree and back. The
// mapping is one-to-one, and it is part of the data format. The console bundles this file, so it must import nothing.
//
//   /a/b                      /a/b
//   a/b                       /~relative/a/b
//   /a, if /a is a directory  /a/~value
//   /a/, /a/../b, /a/_x       /a/~, /a/~../b, /a/~_x
//
// A component that would be read as an escape or a marker gets one more tilde. A marker has its meaning only where it
// can have one, so every file that a v2 client creates has a key too: `~relative` as the first of several names, and
// `~value` as the last of several.

/** The namespace of the keys. */
export const KEYS_ROOT = "/1";

/** The top-level directory of the keys that do not start with a slash. */
export const RELATIVE_NAME = "~relative";

/** The file that holds the value of its directory's key. If that is a directory too, the rule repeats. */
export const VALUE_NAME = "~value";

/** The components that may be escaped, without their leading tildes. `_` stands for all that start with it. */
export const ESCAPABLE: readonly string[] = ["", ".", "..", "_", "value", "relative"];

const VALUE_SUFFIX = `/${VALUE_NAME}`;
const TILDE = 0x7e;

/** Matches an absolute key that may differ from its path. */
const MAY_NEED_ESCAPE = /\/(?:[~_/]|\.\.?(?:\/|$)|$)/;

/** Where a name stands: in the root, in `~relative`, or deeper. */
export type Position = "top" | "relative" | "inner";

/** Returns the clean path of a non-empty key, without the namespace. The file is there unless a directory is. */
export function pathOfKey(key: string): string {
  const isRelative = !key.startsWith("/");
  if (!isRelative && !MAY_NEED_ESCAPE.test(key)) return key;
  const components = (isRelative ? key : key.slice(1)).split("/");
  const names = components.map((component, at) =>
    nameOf(component, positionAt(at, isRelative), at === components.length - 1),
  );
  return `${isRelative ? `/${RELATIVE_NAME}` : ""}/${names.join("/")}`;
}

/** Returns the key of the file at a clean path without the namespace, or null if the file is hidden. */
export function keyOfPath(path: string): string | null {
  if (path.includes("/_")) return null;
  if (!path.includes("/~")) return path;
  const names = homeOf(path).slice(1).split("/");
  const isRelative = names.length > 1 && names[0] === RELATIVE_NAME;
  if (isRelative) names.shift();
  const components = names.map((name, at) =>
    componentOf(name, positionAt(at, isRelative), at === names.length - 1),
  );
  return `${isRelative ? "" : "/"}${components.join("/")}`;
}

/** Like `keyOfPath`, for a path with its namespace. Files of other namespaces have no key. */
export function keyOfStorePath(path: string): string | null {
  return path.startsWith(`${KEYS_ROOT}/`) ? keyOfPath(path.slice(KEYS_ROOT.length)) : null;
}

/** Reports whether a path names the file that holds the value of its directory's v3 key. */
export function isValuePath(path: string): boolean {
  return path.endsWith(VALUE_SUFFIX);
}

/** Returns the path to which a key moves if `path` becomes a directory. */
export function valuePathIn(path: string): string {
  return path + VALUE_SUFFIX;
}

/** Returns the path that `pathOfKey` gives for a file's key. `path` has no namespace. */
export function homeOf(path: string): string {
  let end = path.length;
  while (end > VALUE_SUFFIX.length && path.endsWith(VALUE_SUFFIX, end)) end -= VALUE_SUFFIX.length;
  return path.slice(0, end);
}

/** Reports whether the `~value` below a path is the same key as the path. `path` has no namespace. */
export function canMove(path: string): boolean {
  return path.length > 1 && keyOfPath(path) !== null;
}

/** Returns the name of a key's component. */
export function nameOf(component: string, position: Position, isLast: boolean): string {
  return isEscapable(component, 0, position, isLast) ? `~${component}` : component;
}

/** Reverses `nameOf`. */
export function componentOf(name: string, position: Position, isLast: boolean): string {
  return name.charCodeAt(0) === TILDE && isEscapable(name, 1, position, isLast) ? name.slice(1) : name;
}

function positionAt(at: number, isRelative: boolean): Position {
  if (at > 0) return "inner";
  return isRelative ? "relative" : "top";
}

/** Reports whether the component at `start` of `text` gets a tilde. */
function isEscapable(text: string, start: number, position: Position, isLast: boolean): boolean {
  let end = start;
  while (text.charCodeAt(end) === TILDE) end++;
  const base = text.slice(end);
  // A relative key cannot start with an empty component.
  if (base === "") return position !== "relative";
  if (base === "value") return end > start && isLast && position !== "top";
  if (base === "relative") return end > start && !isLast && position === "top";
  return base === "." || base === ".." || base.startsWith("_");
}
