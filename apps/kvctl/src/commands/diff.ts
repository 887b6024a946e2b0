// `diff` compares a subtree with another subtree or with an export file.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import { ExitCode } from "../cli/exit-codes.ts";
import { argumentError } from "../errors.ts";
import type { Printer } from "../io/print.ts";
import { readEntries } from "../dump/read.ts";
import { exportSubtree, mayBeInexact, readSubtree } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import type { Command } from "./command.ts";

export const diff: Command = {
  name: "diff",
  usage: "KEY [OTHERKEY]",
  summary: "compare the keys and values of two subtrees, ignoring TTLs; exit with 6 if they differ",
  example: "kvctl diff /config/staging /config/production",
  flags: [
    {
      name: "file",
      kind: "text",
      help: "compare with this export file; - reads standard input",
    },
    { name: "quorum", short: "q", kind: "boolean", help: "use a linearizable (quorum) read" },
  ],
  run: async (call) => {
    const { words, flags, printer, connect } = call;
    const [left, right = ""] = words;
    const file = flags.text("file");
    if (left === undefined || words.length !== (file === undefined ? 2 : 1))
      throw argumentError("expected two keys, or one key and --file");
    printer.outliveReader();
    const exported = file === undefined ? null : withDirectories(await readEntries(file, call));
    await using session = await connect({ lists: true });
    const { client, signal } = session;
    const options = { quorum: flags.has("quorum"), signal };
    const inexact = new Set<string>();
    const read = async (root: string): Promise<readonly Entry[]> => {
      const entries = await readSubtree(client, root, options);
      if (!entries.some(mayBeInexact)) return entries;
      return exportSubtree(client, root, { ...options, onInexact: (key) => inexact.add(key) });
    };
    // Treat a missing subtree as empty, so that a backup can be compared after a deletion. If the file is
    // empty too, fail instead of reporting a match.
    const before = await read(left).catch((error: unknown) => {
      const isGone = error instanceof EtcdError && error.errorCode === EtcdErrorCode.KeyNotFound;
      if (isGone && exported !== null && exported.length > 0) return [];
      throw error;
    });
    const after = exported ?? (await read(right));
    // The user may delete the original after a clean diff.
    for (const key of inexact)
      printer.warn(
        `${key || "."}: the values may differ in non-UTF-8 bytes, which the server does not return`,
      );
    return printDifferences(before, after, printer) ? ExitCode.Different : ExitCode.Success;
  },
};

/** Adds the parent directories that a file may omit, because an import would create them. */
function withDirectories(entries: readonly Entry[]): readonly Entry[] {
  const known = new Set(entries.map(({ key }) => key));
  const missing: Entry[] = [];
  for (const { key } of entries) {
    for (let end = key.lastIndexOf("/"); end >= 0; end = key.lastIndexOf("/", end - 1)) {
      const above = key.slice(0, end);
      if (!known.has(above)) missing.push({ key: above, value: null, ttl: null });
      known.add(above);
      if (end === 0) break;
    }
  }
  return [...entries, ...missing];
}

/**
 * Prints `-` for entries only in `before` and `+` for entries only in `after`. Returns true if any differ.
 */
function printDifferences(before: readonly Entry[], after: readonly Entry[], printer: Printer): boolean {
  const left = new Map(before.map((entry) => [entry.key, entry]));
  const right = new Map(after.map((entry) => [entry.key, entry]));
  let isDifferent = false;
  for (const key of [...new Set([...left.keys(), ...right.keys()])].toSorted()) {
    const removed = left.get(key);
    const added = right.get(key);
    if (removed !== undefined && added !== undefined && removed.value === added.value) continue;
    isDifferent = true;
    printDifference(removed, added, printer);
  }
  return isDifferent;
}

/** Prints the previous and the new state of one key. With `marksTtls`, it shows which of them expire. */
export function printDifference(
  removed: Entry | undefined,
  added: Entry | undefined,
  printer: Printer,
  { marksTtls = false }: { readonly marksTtls?: boolean } = {},
): void {
  const print = (sign: string, entry: Entry, color: "red" | "green"): void => {
    const mark = marksTtls && entry.ttl !== null ? " (expires)" : "";
    printer.text(`${printer.colorize(`${sign} ${describe(entry)}${mark}`, color)}\n`);
  };
  if (removed !== undefined) print("-", removed, "red");
  if (added !== undefined) print("+", added, "green");
}

/** Formats an entry. The root of the subtree is shown as `.`, or as `/` if it is a directory. */
function describe({ key, value }: Entry): string {
  return value === null ? `${key}/` : `${key === "" ? "." : key} ${JSON.stringify(value)}`;
}
