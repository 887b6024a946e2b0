// Reads the files of `apply`, and makes a directory match them.

import type { Node } from "@kv/client";
import { runMarkOf } from "@kv/server/internal/history";
import type { Call } from "../cli/command.ts";
import type { Entry } from "../dump/format.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { readFiles } from "./layers.ts";
import { atLivePaths, withMovesUp } from "./moved-entries.ts";
import { planChanges } from "./plan.ts";
import { reconcile } from "./reconcile.ts";
import { isHidden, rootOf } from "../tree/key-path.ts";
import { checkListable } from "../tree/unlisted-keys.ts";
import { showsHiddenKeys, VERSION_KEY, versionValue } from "../tree/version-key.ts";

/** Runs `kvctl apply`. */
export async function applyFile(call: Call, directory: string): Promise<void> {
  const { flags, printer } = call;
  const prune = flags.has("prune");
  printer.keepPromptsOffStdout();
  printer.outliveReader();
  const tree = await readFiles(call);
  const { entries } = tree;
  // `export --hidden` includes the version key.
  const own = entries.get(VERSION_KEY);
  if (own !== undefined && own.value !== versionValue(runMarkOf(own.value), showsHiddenKeys(own.value)))
    throw argumentError("the key _apply is reserved; rename it");
  entries.delete(VERSION_KEY);
  if (prune && [...entries.values()].every(({ key, value }) => value === null || tree.collections.has(key)))
    throw argumentError("the file has no keys, so --prune would delete everything; use rm --recursive");
  if (entries.size === 0) printer.warn("the file has no keys");
  const hidden = [...entries.keys()].filter(isHidden);
  // A list is one setting, so it replaces all of its previous items.
  const replaces = (key: string): boolean => tree.isInList(key);

  await using session = await call.connect({ lists: true, writes: true });
  await checkListable(call, session, hidden);
  const followsMoves = (await session.client.features({ signal: session.signal })).level >= 2;
  await reconcile(call, session, {
    directory,
    hiddenKeys: hidden,
    createsEmpty: true,
    plan: (live) => {
      const wanted = followsMoves ? atLivePaths(rootOf(directory), entries.values(), live) : entries;
      const changes = planChanges(asInFile(live, wanted), wanted, { prune, replaces });
      return wanted.size === entries.size ? changes : withMovesUp(changes, entries, live);
    },
  });
}

/**
 * Returns the live nodes with U+FFFD in place of non-UTF-8 bytes wherever the file has them so. Text formats and the
 * exports of earlier releases replace such bytes, and must not overwrite the originals.
 */
function asInFile(live: ReadonlyMap<string, Node>, entries: ReadonlyMap<string, Entry>): Map<string, Node> {
  const nodes = new Map<string, Node>();
  for (const [exact, node] of live) {
    const text = exact.toWellFormed();
    const key = entries.has(text) && !entries.has(exact) && !live.has(text) ? text : exact;
    const value = node.value?.toWellFormed() ?? null;
    nodes.set(key, value === entries.get(key)?.value ? { ...node, value } : node);
  }
  return nodes;
}
