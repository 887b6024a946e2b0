// `diff KEY KEY` and `diff KEY --file FILE`: what differs between two subtrees, or one and what was exported.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client } from "@kv/client";
import { ExitCode } from "../exit-codes.ts";
import { argumentError } from "../errors.ts";
import type { Printer } from "../print.ts";
import { readEntries } from "../read-entries.ts";
import { REPLACEMENT_CHARACTER, readSubtree } from "../subtree.ts";
import type { Entry, ReadSubtreeOptions } from "../subtree.ts";
import type { Command } from "./command.ts";

export const diff: Command = {
  name: "diff",
  usage: "KEY [OTHERKEY]",
  summary: "compare two subtrees by keys and values, not TTLs; exits with 6 if they differ",
  flags: [
    {
      name: "file",
      kind: "text",
      help: "compare with the JSON lines of export in this file; -: standard input",
    },
    { name: "quorum", short: "q", kind: "boolean", help: "read through consensus" },
  ],
  style: "keys",
  sync: true,
  run: async (call) => {
    const { words, flags, printer, connect } = call;
    const [left, right] = words;
    const file = flags.text("file");
    if (left === undefined || words.length !== (file === undefined ? 2 : 1))
      throw argumentError("two keys, or a key and --file, required");
    printer.outliveReader();
    const exported = file === undefined ? null : withDirectories(await readEntries(file, call));
    await using session = await connect({ lists: true });
    const { client, signal } = session;
    const options = { quorum: flags.has("quorum"), signal };
    // Of what is gone altogether the file has everything: this is when somebody looks into a backup. An empty one has nothing,
    // and must not pass for the same.
    const before = await readSubtree(client, left, options).catch((error: unknown) => {
      const isGone = error instanceof EtcdError && error.errorCode === EtcdErrorCode.KeyNotFound;
      if (isGone && exported !== null && exported.length > 0) return [];
      throw error;
    });
    const after = exported ?? (await readOther(client, right, options));
    return printDifferences(before, after, printer) ? ExitCode.Different : ExitCode.Success;
  },
};

async function readOther(
  client: Client,
  key: string | undefined,
  options: ReadSubtreeOptions,
): Promise<readonly Entry[]> {
  if (key === undefined) throw argumentError("key required");
  return readSubtree(client, key, options);
}

/** Lines that somebody has written may go without those of directories, which are there all the same after an import. */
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

/** Prints `-` for what only `before` has, `+` for what only `after` has; whether there was anything. */
function printDifferences(before: readonly Entry[], after: readonly Entry[], printer: Printer): boolean {
  const left = new Map(before.map((entry) => [entry.key, entry]));
  const right = new Map(after.map((entry) => [entry.key, entry]));
  let isDifferent = false;
  for (const key of [...new Set([...left.keys(), ...right.keys()])].toSorted(compareKeys)) {
    const removed = left.get(key);
    const added = right.get(key);
    if (removed !== undefined && added !== undefined && removed.value === added.value) {
      // Behind a copy by export and import they differ, and who asks here deletes the original next.
      if (removed.value?.includes(REPLACEMENT_CHARACTER) === true) {
        const name = key === "" ? "." : key;
        printer.error(`Warning:  ${name}: may differ in bytes that the server cannot print`);
      }
      continue;
    }
    isDifferent = true;
    if (removed !== undefined) printer.text(`${printer.painted(`- ${describe(removed)}`, "red")}\n`);
    if (added !== undefined) printer.text(`${printer.painted(`+ ${describe(added)}`, "green")}\n`);
  }
  return isDifferent;
}

/** Both keys themselves are `.` or, as directories, `/`. */
function describe({ key, value }: Entry): string {
  return value === null ? `${key}/` : `${key === "" ? "." : key} ${JSON.stringify(value)}`;
}

function compareKeys(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
