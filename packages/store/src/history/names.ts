// Maps each change of the store to sortable strings, its names, so that the changes that a watch or a read needs are a
// few ranges of strings. Tombstones and the change index use them. Flat keys and paths sort differently, so there are
// several kinds:
//
//   /1KEY    a change of a flat key; `/1` is the namespace of the keys
//   nPATH    any other change at a store path; n is the number of its hidden components, which start with `_`
//   *PATH    a removed directory
//   _PATH    a change at any hidden path; only the change index has these

import { textToBytes } from "@kv/shared/byte-strings";
import type { StoreEvent } from "../event.ts";
import { boundsBelow, type Bounds } from "../key-space/bounds.ts";
import { KEYS_ROOT, keyOfStorePath, pathOfKey } from "../key-space/key-mapping.ts";

/** Longer names are cut off. */
export const NAME_MAX_BYTES = 256;

/** Sorts after every byte. */
export const END = "\u0100";

const NON_ASCII = /[\u0080-\uffff]/;

/** The names from `from` up to but not including `to`. */
export type Names = readonly [from: string, to: string];

/** Returns the names under which the change index lists an event. */
export function namesOfEvent(event: StoreEvent): string[] {
  const path = event.node.key;
  const key = keyOfStorePath(path);
  // Without an escape, a key's name equals its store path. Reusing that string saves memory.
  const isEscaped = key !== null && path.includes("/~");
  const keyName = isEscaped ? KEYS_ROOT + key : path;
  const names = [key === null ? withHiddenCount(path) : keyName];
  if (key === null && path.includes("/_")) names.push(`_${path}`);
  if (event.isDirectoryRemoval()) {
    names.push(`*${path}`);
    if (key !== null) for (const { from } of boundsBelow(path)) names.push(KEYS_ROOT + from);
  }
  return names.map(nameOf);
}

/**
 * Returns the names of the events that may change a range of flat keys. The removal of a directory does so if the
 * prefix of the directory's keys is within the range, or if the directory contains the range's start. The appended `x`
 * makes a start such as `/a/` a key inside the directory `/a`.
 */
export function namesTouching(bounds: Bounds): Names[] {
  return [namesOfKeys(bounds), ...namesOfAncestors(KEYS_ROOT + pathOfKey(`${bounds.from}x`))];
}

/** Returns the names of the events at, below and above a store path, including the hidden ones. */
export function namesAround(path: string): Names[] {
  return [...namesOfPath(path, true), between(`_${path}/`, `_${path}0`)];
}

/**
 * Like {@link namesAround}, for tombstones, which have no `_PATH` names. Each number of hidden components has its own
 * range. For numbers above 9, the ranges cover all paths.
 */
export function tombstoneNamesAround(path: string): Names[] {
  const hidden = [1, 2, 3, 4, 5, 6, 7, 8, 9].flatMap((digit) => [
    between(`${digit}${path}/`, `${digit}${path}0`),
    between(`${digit}0`, `${digit}:`),
  ]);
  return [...namesOfPath(path, true), ...hidden];
}

/** Returns the names of a range of flat keys. */
export function namesOfKeys({ from, to }: Bounds): Names {
  return to === null
    ? [nameOf(KEYS_ROOT + from), KEYS_ROOT + END]
    : between(KEYS_ROOT + from, KEYS_ROOT + to);
}

/** Returns the names of the changes that a watch on a store path receives. */
export function namesOfPath(path: string, recursive: boolean): Names[] {
  const [own, key] = [withHiddenCount(path), keyOfStorePath(path)];
  const names = [only(own), ...namesOfAncestors(path)];
  if (key !== null) names.push(only(KEYS_ROOT + key));
  if (!recursive) return names;
  names.push(between(`${own}/`, `${own}0`));
  if (path === KEYS_ROOT) names.push(namesOfKeys({ from: "", to: null }));
  else if (key !== null) names.push(...boundsBelow(path).map(namesOfKeys));
  return names;
}

function namesOfAncestors(path: string): Names[] {
  const names: Names[] = [];
  for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1)) {
    names.push(only(`*${path.slice(0, end)}`));
    if (end > NAME_MAX_BYTES) break;
  }
  return names;
}

/**
 * Prefixes a path with the number of its hidden components. A recursive watch receives the descendants that have the
 * same number as its own path, so their names form one range.
 */
export function withHiddenCount(path: string): string {
  return `${path.split("/_").length - 1}${path}`;
}

function only(text: string): Names {
  return between(text, `${text}\0`);
}

function between(from: string, to: string): Names {
  const end = nameOf(to);
  return [nameOf(from), end.length < NAME_MAX_BYTES ? end : end + END];
}

/** Returns the first bytes of a text as one character each, so that the native comparison is in byte order. */
export function nameOf(text: string): string {
  if (text.length <= NAME_MAX_BYTES && !NON_ASCII.test(text)) return text;
  return String.fromCharCode(...textToBytes(text.slice(0, NAME_MAX_BYTES + 1)).subarray(0, NAME_MAX_BYTES));
}
