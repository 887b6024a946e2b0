// Builds the compares and changes of a transaction. A missing key and an empty range both have revision 0.

import type { Change, Compare, KeyRange } from "./messages.ts";

/** Holds if the key exists. */
export function exists(key: Uint8Array): Compare {
  return { key, end: null, target: "create", result: ">", revision: 0 };
}

/** Holds if the key, or every key of the range, does not exist. */
export function absent(keys: Uint8Array | KeyRange): Compare {
  return { key: keyOf(keys), end: endOf(keys), target: "create", result: "=", revision: 0 };
}

/** Holds if the key, or every key of the range, is missing or was last modified at or before `revision`. */
export function notModifiedAfter(keys: Uint8Array | KeyRange, revision: number): Compare {
  return { key: keyOf(keys), end: endOf(keys), target: "mod", result: "<", revision: revision + 1 };
}

/** Writes a key, by default without a lease. */
export function put(key: Uint8Array, value: Uint8Array, lease: bigint = 0n): Change {
  return { key, value, lease };
}

/** Deletes a key or a range. */
export function remove(keys: Uint8Array | KeyRange): Change {
  return { key: keyOf(keys), end: endOf(keys), value: null };
}

/** Deletes a key or a range, apart from the sorted keys in `kept`. etcd rejects a put and a delete of the same key. */
export function removeExcept(keys: Uint8Array | KeyRange, kept: readonly Uint8Array[]): Change[] {
  let key = keyOf(keys);
  const end = endOf(keys);
  if (end === null) return kept.some((one) => Buffer.compare(one, key) === 0) ? [] : [remove(key)];
  const parts: Change[] = [];
  for (const one of kept) {
    if (Buffer.compare(one, key) < 0 || Buffer.compare(one, end) >= 0) continue;
    if (Buffer.compare(one, key) > 0) parts.push(remove({ key, end: one }));
    key = Buffer.concat([one, Buffer.alloc(1)]);
  }
  return [...parts, remove({ key, end })];
}

const keyOf = (keys: Uint8Array | KeyRange): Uint8Array => (keys instanceof Uint8Array ? keys : keys.key);
const endOf = (keys: Uint8Array | KeyRange): Uint8Array | null =>
  keys instanceof Uint8Array ? null : keys.end;
