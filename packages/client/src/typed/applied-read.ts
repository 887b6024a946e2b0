// Reads a directory at an index at which no `kvctl apply` was in progress.
//
// An apply of several steps keeps a mark in the directory's version key from its first step until after its last. If
// that key has no mark, and has not changed since the index of an earlier read, that read has only whole applies.

import type { Client } from "../client.ts";
import { ClientError, EtcdErrorCode, isCode } from "../errors.ts";
import type { GetOptions } from "../keys/options.ts";
import { inDirectory } from "../recipes/directory-access.ts";
import { backoffMs } from "../retry.ts";
import { pause } from "../runtime/clock.ts";
import type { Node } from "../wire/schemas.ts";

/** The version key and its marks, as packages/server/src/api/apply-runs.ts specifies them. */
const VERSION_KEY = "/_apply";
const MARK = /^(?:start|step|files)(?: hidden)?$/;

/** An apply counts as interrupted if it writes no mark during this many backoffs, which take 3 to 6 seconds. */
const IDLE_WAITS_MAX = 6;

/** A key with all of its descendants, or null if it was missing, at a store index. */
export interface Tree {
  readonly node: Node | null;
  readonly index: number;
}

/** Reads a key recursively, and waits while an apply is in progress. Returns null if an apply was interrupted. */
export async function readApplied(client: Client, key: string, options: GetOptions): Promise<Tree | null> {
  const signals = [options.signal, client.closed].filter((one) => one !== undefined);
  let markIndex = 0;
  let idleWaits = 0;
  for (;;) {
    const tree = await readTree(client, key, options);
    if (tree.node?.dir !== true) return tree;
    const version = (await client.keys.find(key + VERSION_KEY, options))?.node;
    if (version === undefined) return tree;
    if (version.modifiedIndex <= tree.index && !MARK.test(version.value ?? "")) return tree;
    idleWaits = version.modifiedIndex === markIndex ? idleWaits + 1 : 0;
    markIndex = version.modifiedIndex;
    if (idleWaits === IDLE_WAITS_MAX) return null;
    await pause(client.clock, backoffMs(idleWaits + 1, client.random), signals);
  }
}

/** Returns the error for a directory in which an apply was interrupted. */
export function interruptedApply(key: string): ClientError {
  return new ClientError("E_INVALID_VALUE", `kvctl apply has not finished in ${key}; run it again`, { key });
}

async function readTree(client: Client, key: string, options: GetOptions): Promise<Tree> {
  try {
    const { node, etcdIndex } = await inDirectory(key, (path) =>
      client.keys.get(path, { ...options, recursive: true }),
    );
    return { node, index: etcdIndex };
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
    return { node: null, index: error.index ?? 0 };
  }
}
