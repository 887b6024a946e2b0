// `export` prints a subtree from a server or a data directory as JSON lines, which `import` reads.
// With --format it prints a file for `apply`.

import { argumentError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { fileFormatOf, formatEntry } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { READ_FLAGS, staleFlag } from "../cli/arguments.ts";
import { SOURCE_FLAGS } from "./history.ts";
import type { Command } from "../cli/command.ts";
import { exportSubtree } from "../dump/export-subtree.ts";
import { bareMessage } from "../errors/format-error.ts";
import { trimSlashes } from "../tree/key-path.ts";

export const exportCommand: Command = {
  name: "export",
  usage: "[KEY]",
  summary: "print a subtree as JSON lines, with TTLs",
  example: "kvctl export --format yaml /config",
  hasJson: true,
  isRead: true,
  flags: [
    { name: "format", kind: "text", help: "jsonl (default), or yaml, json or env without expiring keys" },
    {
      name: "lists",
      kind: "text",
      help: "with yaml or json: how apply stored lists, json (default) or keys",
    },
    {
      name: "scalars",
      kind: "text",
      help: "text prints every value as a string (default for json); typed unquotes numbers, booleans and lists (default for yaml)",
    },
    {
      name: "allow-env",
      kind: "texts",
      help: "with env: allow this variable although it can load code; may be repeated",
    },
    ...READ_FLAGS,
    {
      name: "at",
      kind: "text",
      help: "print the state after this index, or at a time or an age such as 90m",
    },
    ...SOURCE_FLAGS,
    {
      name: "without-log",
      kind: "boolean",
      help: "with --data-dir: read only the snapshot if the WAL is lost",
    },
    { name: "before", kind: "integer", help: "with --data-dir: export the state before this raft index" },
  ],
  run: async (call) => {
    const { words, flags, printer, connect } = call;
    if (words.length > 1) throw argumentError("expected at most one key");
    const format = fileFormatOf(flags.text("format")) ?? "jsonl";
    for (const name of ["lists", "scalars"]) {
      if (flags.has(name) && format !== "yaml" && format !== "json")
        throw argumentError(`--${name} requires --format yaml or json`);
    }
    if (flags.texts("allow-env").length > 0 && format !== "env")
      throw argumentError("--allow-env requires --format env");
    if (call.globals.output === "json" && !format.startsWith("json"))
      call.printer.warn(`-o json is ignored with --format ${format}`);
    const print = async (entries: readonly Entry[]): Promise<ExitCode> => {
      if (format === "jsonl") for (const entry of entries) printer.line(formatEntry(entry));
      else await (await import("../apply/print-file.ts")).printFile(call, entries, format);
      return ExitCode.Success;
    };
    if ((flags.text("at") ?? flags.text("backup")) !== undefined)
      return print(await (await import("../history/sources/select-source.ts")).exportPast(call));
    if (flags.text("data-dir") !== undefined) {
      if (format !== "jsonl") throw argumentError(`--format ${format} cannot be used with --data-dir`);
      for (const { name } of READ_FLAGS)
        if (flags.has(name)) throw argumentError(`--${name} cannot be used with --data-dir`);
      return (await import("../data/export.ts")).exportDirectory(call);
    }
    if (flags.has("hidden") || flags.has("wal-dir")) {
      throw argumentError("--hidden and --wal-dir require --data-dir");
    }
    for (const name of ["without-log", "before"]) {
      if (flags.has(name)) throw argumentError(`--${name} requires --data-dir`);
    }
    const [root = "/"] = words;
    const stale = staleFlag(call);
    printer.keepPromptsOffStdout();
    await using session = await connect({ lists: true });
    const { client, signal } = session;
    const above = trimSlashes(root);
    const shortened = new Set<string>();
    const entries = await exportSubtree(client, root, {
      stale,
      signal,
      onBlocked: (error) =>
        printer.warn(
          `any key with a lease is exported as permanent, because a proxy blocks /kv/: ${bareMessage(error)}`,
        ),
      onUnknownLease: (key) => shortened.add(key),
      onInexact: (key) =>
        printer.warn(`${above}${key}: may contain non-UTF-8 bytes, which the server replaces with U+FFFD`),
    });
    if (format === "jsonl")
      for (const key of shortened)
        printer.warn(
          `${key}: exported with a TTL of 1 s, because its lease expired or belongs to another user`,
        );
    return await print(entries);
  },
};
