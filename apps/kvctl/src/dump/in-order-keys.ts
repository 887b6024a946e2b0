// POST names a key by the index of its cluster. Imported into one with a lower index, such names lie in its future.

import type { Entry } from "./subtree.ts";

/** Twenty digits; with fewer zeros in front it is rather a time that a program has chosen. */
const QUEUE_NAME = /\/0{8}(\d{12})$/;

/** What to tell who has written `entries` below `root`, up to `index`; null: nothing. */
export function queueWarning(entries: readonly Entry[], root: string, index: number): string | null {
  let newest: { readonly key: string; readonly index: number } | null = null;
  for (const { key, value } of entries) {
    if (value === null) continue;
    const named = Number(QUEUE_NAME.exec(key)?.[1] ?? 0);
    if (named > (newest?.index ?? index)) newest = { key, index: named };
  }
  if (newest === null) return null;
  const what = `${root.replace(/\/+$/, "")}${newest.key} is named as an item of a queue, and this cluster is at index ${index}`;
  return `Warning:  ${what}: what POST adds beside it sorts before it by name, and fails when it comes to that name. If it is a queue, let it run empty first`;
}
