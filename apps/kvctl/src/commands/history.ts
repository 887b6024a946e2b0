// Declares `history` and `rollback`.

import type { Flag } from "../flags/flags.ts";
import type { Command } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";

/** The flags that select where history is read. */
export const SOURCE_FLAGS: readonly Flag[] = [
  { name: "data-dir", kind: "text", help: "read from this data directory instead of a server" },
  { name: "wal-dir", kind: "text", help: "with --data-dir: the dedicated WAL directory, if any" },
  {
    name: "backup",
    kind: "text",
    help: "read from this backup file; with --data-dir, replay the WAL from it",
  },
  { name: "hidden", kind: "boolean", help: "with --data-dir or --backup: include hidden keys" },
];

export const history: Command = {
  name: "history",
  usage: "KEY",
  summary: "print each change of a key or directory, with the index that undoes it",
  example: "kvctl history /config --data-dir /var/lib/kvd/default",
  hasJson: true,
  literalCount: 0,
  flags: SOURCE_FLAGS,
  run: async (call) => {
    if (call.words.length !== 1) throw argumentError("expected one key");
    await (await import("../history/print-history.ts")).printHistory(call);
  },
};

export const rollback: Command = {
  name: "rollback",
  usage: "DIR",
  summary: "restore a past state of a directory or key, except for expiring keys",
  example: "kvctl rollback /config --to 812 --dry-run",
  hasJson: true,
  literalCount: 0,
  flags: [
    { name: "to", kind: "text", help: "an index, an RFC 3339 time, or an age such as 90m" },
    { name: "dry-run", kind: "boolean", help: "print the difference and write nothing" },
    { name: "batches", kind: "boolean", help: "write in several steps if one transaction is not possible" },
    ...SOURCE_FLAGS,
  ],
  run: async (call) => {
    if (call.words.length !== 1 || call.words[0] === "") throw argumentError("expected one directory or key");
    await (await import("../history/rollback.ts")).rollBack(call);
  },
};
