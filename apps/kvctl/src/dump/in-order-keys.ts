// Detects in-order keys that are ahead of the target cluster. POST names a key after the current index, so
// imported names can sort after, and collide with, future keys.

import type { Entry } from "./format.ts";
import { trimSlashes } from "../tree/key-path.ts";

/** Matches a 20-digit name. One with fewer leading zeros is more likely an application's timestamp. */
const QUEUE_NAME = /\/0{8}(\d{12})$/;

/** Returns a warning if an in-order key among `entries` is named after an index above `index`, or null. */
export function queueWarning(entries: readonly Entry[], root: string, index: number): string | null {
  let newest: { readonly key: string; readonly index: number } | null = null;
  for (const { key, value } of entries) {
    if (value === null) continue;
    const named = Number(QUEUE_NAME.exec(key)?.[1] ?? 0);
    if (named > (newest?.index ?? index)) newest = { key, index: named };
  }
  if (newest === null) return null;
  const what = `${trimSlashes(root)}${newest.key} looks like an in-order key with an index above this cluster's (${index})`;
  return `Warning:  ${what}: new in-order keys will sort before it and may collide with it. If this is a queue, drain it before migrating`;
}
