// The hidden key that `apply` keeps in a directory. It also records whether a run has stored other hidden keys.

import type { Client } from "@kv/client";
import { VERSION_KEY } from "@kv/server/internal/history";
import type { RunMark } from "@kv/server/internal/history";
import { nullOnFailure } from "../errors/format-error.ts";
import { rootOf } from "./key-path.ts";
import type { ReadTreeOptions } from "./read-tree.ts";

export { VERSION_KEY };

/** The last word of the version key's value once a run has stored hidden keys. */
const HAS_HIDDEN_KEYS = "hidden";

/** Returns the value that a run writes. Between runs it has no mark. */
export function versionValue(mark: RunMark | null, storesHidden: boolean): string {
  return `${mark ?? ""} ${storesHidden ? HAS_HIDDEN_KEYS : ""}`.trim();
}

/** Reports whether a value of the version key says that a run has stored hidden keys. */
export function showsHiddenKeys(value: string | null | undefined): boolean {
  return value?.endsWith(HAS_HIDDEN_KEYS) === true;
}

/** Reports whether `apply` has stored hidden keys in a directory. It is only for warnings, so a failure means no. */
export async function hasHiddenKeys(
  client: Client,
  directory: string,
  options: Pick<ReadTreeOptions, "stale" | "signal">,
): Promise<boolean> {
  const version = await client.keys.find(rootOf(directory) + VERSION_KEY, options).catch(nullOnFailure);
  return showsHiddenKeys(version?.node.value);
}
