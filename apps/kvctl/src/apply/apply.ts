// Reads the file of `apply`, and makes a directory match it.

import type { Node } from "@kv/client";
import type { Call } from "../commands/command.ts";
import type { Entry, FileFormat } from "../dump/format.ts";
import { readInput } from "../dump/read.ts";
import { argumentError } from "../errors.ts";
import { detectFormat, parseFile } from "./formats.ts";
import { planChanges } from "./plan.ts";
import { VERSION_KEY, reconcile } from "./reconcile.ts";

/** Runs `kvctl apply`. Without a `format`, it is detected. */
export async function applyFile(
  call: Call,
  { directory, file, format }: { directory: string; file: string; format: FileFormat | undefined },
): Promise<void> {
  const { flags, printer } = call;
  const prune = flags.has("prune");
  printer.keepPromptsOffStdout();
  printer.outliveReader();
  const input = await readInput(file, call, "the file");
  const { entries } = await parseFile(input, format ?? detectFormat(file, input), (text) =>
    printer.warn(text),
  );
  // `export --hidden` includes the version key, which is always empty.
  const own = entries.get(VERSION_KEY);
  if (own !== undefined && own.value !== "") throw argumentError("the key _apply is reserved; rename it");
  entries.delete(VERSION_KEY);
  if (prune && [...entries.values()].every(({ value }) => value === null))
    throw argumentError("the file has no keys, so --prune would delete everything; use rm --recursive");

  await using session = await call.connect({ lists: true, writes: true });
  await reconcile(call, session, {
    directory,
    entries,
    plan: (live) => planChanges(asInFile(live, entries), entries, { prune }),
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
