// The state of a live key, which is a file or a directory that `kvctl apply` wrote.
//
// A file's value comes from the cache. A directory is read again after each change, because no watch reports the marks
// that show whether an apply is complete. That read can be ahead of the cache.

import type { Client } from "../client.ts";
import type { CacheOptions, CacheUpdate } from "../recipes/cache.ts";
import { retry } from "../retry.ts";
import { interruptedApply, readApplied } from "./applied-read.ts";
import type { Tree } from "./applied-read.ts";
import type { Codec, Decoded } from "../wire/codec.ts";
import type { LiveContext, LiveState } from "./live.ts";

/** The fields that show whether two reads are equal. A node's `ttl` changes without a write. */
const FILE_FIELDS = ["key", "value", "modifiedIndex", "nodes"];

/**
 * Builds the state from the cache's first update.
 *
 * @throws {ClientError} E_INVALID_VALUE
 */
export async function loadKey<Input, T>(
  { client, key, codec }: { readonly client: Client; readonly key: string; readonly codec: Codec<Input, T> },
  { hidden, preserveBytes }: CacheOptions,
  first: CacheUpdate,
  { report, signal }: LiveContext,
): Promise<LiveState<T>> {
  /** The index of the latest read. The value includes the updates up to it. Infinity requires another read. */
  let readIndex = -1;
  /** Identifies the files of the latest read. Null if the value is from the cache, or the read has failed. */
  let readFiles: string | null = null;
  let wasDirectory = first.isDirectory;

  const read = (stale: boolean): Promise<Tree | null> =>
    retry(client, signal, () => readApplied(client, key, { hidden, preserveBytes, stale, signal }));

  const decode = async (update: CacheUpdate, onInterrupted: () => void): Promise<Decoded<T>> => {
    if (!update.isDirectory && update.index > readIndex) {
      [readIndex, readFiles] = [-1, null];
      const text = update.changes.find((change) => change.key === key)?.file?.value;
      return text === undefined ? codec.decodeMissing(key) : codec.decode(key, text);
    }
    let tree = await read(update.isStale);
    if (tree === null) onInterrupted();
    while (tree === null) tree = await read(false);
    readIndex = update.isStale ? Infinity : tree.index;
    readFiles = JSON.stringify(tree.node, FILE_FIELDS);
    return tree.node === null ? codec.decodeMissing(key) : codec.decodeTree(key, tree.node);
  };

  const initial = await decode(first, () => {
    throw interruptedApply(key);
  });
  if ("error" in initial) throw initial.error;
  const state: LiveState<T> & { value: T } = {
    value: initial.value,
    snapshot: () => state.value,
    apply: async (update) => {
      const hasChanges = update.changes.length > 0 || update.isDirectory !== wasDirectory;
      wasDirectory = update.isDirectory;
      const previousFiles = readFiles;
      // A gap or a restore can undo a change that only the latest read has seen, so the cache reports no difference.
      if (update.isState && previousFiles !== null) readIndex = Infinity;
      else if (!hasChanges || update.index <= readIndex) return false;
      const decoded = await decode(update, () => report(interruptedApply(key))).catch((error: unknown) => {
        [readIndex, readFiles] = [-1, null];
        return { error };
      });
      if (readFiles !== null && readFiles === previousFiles) return false;
      if ("error" in decoded) report(decoded.error);
      else state.value = decoded.value;
      return "value" in decoded;
    },
  };
  return state;
}
