// Declares `undo`, `history` and `rollback`.

import type { Flag } from "../flags/flags.ts";
import { checkSubtreeArgument } from "../cli/arguments.ts";
import type { Call, Command } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";

/** The flags that select where history is read. */
export const SOURCE_FLAGS: readonly Flag[] = [
  { name: "data-dir", kind: "text", help: "read from this data directory instead of the cluster" },
  { name: "wal-dir", kind: "text", help: "with --data-dir: the dedicated WAL directory, if any" },
  {
    name: "backup",
    kind: "text",
    help: "read from this backup file; with --data-dir, replay the WAL from it",
  },
  { name: "hidden", kind: "boolean", help: "fail if the history lacks hidden keys, instead of warning" },
];

const DRY_RUN: Flag = { name: "dry-run", kind: "boolean", help: "print the difference and write nothing" };
const YES: Flag = {
  name: "yes",
  kind: "boolean",
  help: "skip the confirmation prompt, and allow a trailing slash",
};

/** Rejects an empty name in the key argument, unless the command writes nothing. */
function checkKeyArgument(call: Call): void {
  const [key] = call.words;
  if (key !== undefined && !call.flags.has("dry-run")) checkSubtreeArgument(call, key);
}

export const undo: Command = {
  name: "undo",
  usage: "[KEY]",
  summary: "list the recent changes, or revert one; prompts for confirmation",
  details:
    "Without KEY or --change, it lists the changes. With KEY alone, it reverts the last change of that key or directory.",
  example: "kvctl undo /config",
  hasJson: true,
  flags: [
    YES,
    DRY_RUN,
    {
      name: "change",
      kind: "text",
      help: "revert the change at this index, or the changes in FIRST..LAST; with KEY, only that part",
    },
    { name: "queues", kind: "boolean", help: "with --change: also restore and delete the items of queues" },
    { name: "redo", kind: "integer", help: "with --change: write again what was undone after this index" },
    { name: "to", kind: "text", help: "revert all changes of KEY after this index or time, like rollback" },
    { name: "since", kind: "text", help: "list the changes up to this age, such as 2h" },
    { name: "limit", kind: "integer", help: "list at most N changes (default: 20)" },
  ],
  run: async (call) => {
    const { flags, words } = call;
    if (words.length > 1 || words[0] === "")
      throw argumentError("expected one directory or key, or none to list the changes");
    for (const name of ["queues", "redo"])
      if (flags.has(name) && !flags.has("change")) throw argumentError(`--${name} requires --change`);
    for (const name of ["since", "limit"])
      if (flags.has(name) && (words.length > 0 || flags.has("change")))
        throw argumentError(`--${name} applies to the list; omit the key and --change`);
    // `undo` prompts with the keys that it changes, so it needs no --yes for the top directory.
    if (words[0] !== "/") checkKeyArgument(call);
    if (flags.has("to")) {
      if (words.length === 0 || flags.has("change"))
        throw argumentError("--to requires a directory or key, and cannot be used with --change");
      return (await import("../history/rollback.ts")).rollBack(call, "undo");
    }
    await (await import("../history/undo/undo.ts")).undo(call);
  },
};

export const history: Command = {
  name: "history",
  usage: "KEY",
  summary: "print each change of a key or directory, with the command that reverts it",
  example: "kvctl history /config --limit 10",
  isRead: true,
  hasJson: true,
  flags: [
    { name: "limit", kind: "integer", help: "print the last N changes, from older sources if needed" },
    ...SOURCE_FLAGS,
  ],
  run: async (call) => {
    if (call.words.length !== 1) throw argumentError("expected one key");
    await (await import("../history/print-history.ts")).printHistory(call);
  },
};

export const rollback: Command = {
  name: "rollback",
  usage: "DIR",
  summary: "restore a past state of a directory or key, except for expiring keys",
  example: "kvctl rollback /config --to 90m --dry-run",
  hasJson: true,
  flags: [
    { name: "to", kind: "text", help: "an index, an RFC 3339 time, or an age such as 90m" },
    DRY_RUN,
    YES,
    { name: "batches", kind: "boolean", help: "write in several steps if one transaction is not possible" },
    { name: "queues", kind: "boolean", help: "also restore and delete the items of queues" },
    ...SOURCE_FLAGS,
  ],
  run: async (call) => {
    if (call.words.length !== 1 || call.words[0] === "") throw argumentError("expected one directory or key");
    checkKeyArgument(call);
    await (await import("../history/rollback.ts")).rollBack(call);
  },
};
