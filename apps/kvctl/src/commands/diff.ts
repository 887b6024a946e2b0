// `diff` compares a subtree with another subtree or with the files that `apply` and `import` read.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { isValuePath } from "@kv/store/internal";
import { FILE_FLAGS } from "../apply/file-flags.ts";
import { atLivePaths } from "../apply/moved-entries.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { exportSubtree } from "../dump/export-subtree.ts";
import type { Entry } from "../dump/format.ts";
import { READ_FLAGS, staleFlag } from "../cli/arguments.ts";
import type { Call, Command } from "../cli/command.ts";
import { printDifference } from "../dump/difference.ts";
import { parentsOf, rootOf } from "../tree/key-path.ts";
import { hasMoves } from "../tree/moved-key.ts";

export const diff: Command = {
  name: "diff",
  usage: "KEY [OTHERKEY]",
  summary: "compare a subtree with another one or a file, ignoring TTLs; exit with 6 if they differ",
  example: "kvctl diff /config/staging /config/production",
  hasJson: true,
  isRead: true,
  flags: [...FILE_FLAGS, ...READ_FLAGS],
  run: async (call) => {
    const { words, flags, printer, connect } = call;
    const [left, right = ""] = words;
    const [file] = flags.texts("file");
    if (left === undefined || words.length !== (file === undefined ? 2 : 1))
      throw argumentError("expected two keys, or one key and --file");
    const misplaced = FILE_FLAGS.find(({ name }) => file === undefined && flags.has(name));
    if (misplaced !== undefined) throw argumentError(`--${misplaced.name} requires --file`);
    const stale = staleFlag(call);
    printer.outliveReader();
    const exported =
      file === undefined
        ? null
        : withDirectories(await (await import("../apply/layers.ts")).readComparable(call));
    await using session = await connect({ lists: true });
    const { client, signal } = session;
    const options = { stale, signal };
    const inexact = new Set<string>();
    const read = (root: string): Promise<readonly Entry[]> =>
      exportSubtree(client, root, {
        ...options,
        ignoresLeases: true,
        onBlocked: () => undefined,
        onInexact: (key) => inexact.add(key),
      });
    // Treat a missing subtree as empty, so that a backup can be compared after a deletion. If the file is
    // empty too, fail instead of reporting a match.
    const before = await read(left).catch((error: unknown) => {
      const isGone = isCode(error, EtcdErrorCode.KeyNotFound);
      if (isGone && exported !== null && exported.length > 0) return [];
      throw error;
    });
    const hidden =
      exported === null
        ? []
        : await (await import("../apply/live-keys.ts")).readHiddenKeys(session, left, exported, options);
    const after = exported ?? (await read(right));
    // The user may delete the original after a clean diff.
    for (const key of inexact)
      printer.warn(
        `${key || "."}: the values may differ in non-UTF-8 bytes, which the server does not return`,
      );
    const followsMoves =
      [...before, ...after].some(({ key }) => isValuePath(key)) && (await hasMoves(session));
    const align = (entries: readonly Entry[], other: readonly Entry[]): readonly Entry[] =>
      followsMoves
        ? [
            ...atLivePaths(
              rootOf(left),
              entries,
              other.map((entry) => [entry.key, entry]),
            ).values(),
          ]
        : entries;
    return printDifferences(align([...before, ...hidden], after), align(after, before), call)
      ? ExitCode.Different
      : ExitCode.Success;
  },
};

/** Adds the parent directories that a file may omit, because an import would create them. */
function withDirectories(entries: readonly Entry[]): readonly Entry[] {
  const missing = new Set(entries.flatMap(({ key }) => (key === "" ? [] : ["", ...parentsOf(key)])));
  for (const { key } of entries) missing.delete(key);
  return [...entries, ...Array.from(missing, (key) => ({ key, value: null, ttl: null }))];
}

/**
 * Prints `-` for entries only in `before` and `+` for entries only in `after`. Returns true if any differ.
 */
function printDifferences(before: readonly Entry[], after: readonly Entry[], call: Call): boolean {
  const left = new Map(before.map((entry) => [entry.key, entry]));
  const right = new Map(after.map((entry) => [entry.key, entry]));
  let isDifferent = false;
  for (const key of [...new Set([...left.keys(), ...right.keys()])].toSorted()) {
    const removed = left.get(key);
    const added = right.get(key);
    if (removed !== undefined && added !== undefined && removed.value === added.value) continue;
    isDifferent = true;
    printDifference(removed, added, call);
  }
  return isDifferent;
}
