// The hidden key that `apply` keeps in a directory. It is the only sign of other hidden keys, which no listing returns.

import type { Client } from "@kv/client";
import { nullOnFailure } from "../errors/format-error.ts";
import { rootOf } from "./key-path.ts";
import type { ReadTreeOptions } from "./read-tree.ts";

/** The relative key that every run of `apply` swaps. */
export const VERSION_KEY = "/_apply";

/** The version key's value once a run has stored hidden keys. Otherwise it is empty. */
export const HAS_HIDDEN_KEYS = "hidden";

/** Reports whether `apply` has stored hidden keys in a directory. It is only for warnings, so a failure means no. */
export async function hasHiddenKeys(
  client: Client,
  directory: string,
  options: Pick<ReadTreeOptions, "stale" | "signal">,
): Promise<boolean> {
  const version = await client.keys.find(rootOf(directory) + VERSION_KEY, options).catch(nullOnFailure);
  return version?.node.value === HAS_HIDDEN_KEYS;
}

/** Returns the start of a warning, to which the command adds what the user can do. */
export function hiddenKeysIn(place: string): string {
  return `apply has stored hidden keys ${place}, whose names start with _`;
}
