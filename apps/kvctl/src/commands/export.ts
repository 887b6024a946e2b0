// `export [KEY]`: a subtree as JSON lines that `import` reads, from a server or from a data directory.

import { argumentError } from "../errors.ts";
import { ExitCode } from "../exit-codes.ts";
import { REPLACEMENT_CHARACTER, formatEntry, readSubtree } from "../subtree.ts";
import type { Command } from "./command.ts";

export const exportCommand: Command = {
  name: "export",
  usage: "[KEY]",
  summary: "print a key and everything below it as JSON lines, with TTLs; hidden keys are left out",
  flags: [
    { name: "quorum", short: "q", kind: "boolean", help: "read through consensus" },
    { name: "data-dir", kind: "text", help: "read this data directory, and ask no server" },
    { name: "wal-dir", kind: "text", help: "with --data-dir: its log directory, if that is elsewhere" },
    { name: "hidden", kind: "boolean", help: "with --data-dir: hidden keys too" },
    { name: "without-log", kind: "boolean", help: "with --data-dir: do without its log, which is lost" },
    { name: "before", kind: "integer", help: "with --data-dir: as it was before this entry of the log" },
  ],
  style: "keys",
  sync: true,
  run: async (call) => {
    const { words, flags, printer, connect } = call;
    if (words.length > 1) throw argumentError("one key at most");
    if (flags.text("data-dir") !== undefined) {
      if (flags.has("quorum")) throw argumentError("--quorum asks servers, --data-dir none");
      return (await import("../data/work.ts")).exportDirectory(call);
    }
    if (flags.has("hidden") || flags.has("wal-dir")) {
      throw argumentError("--hidden and --wal-dir go with --data-dir");
    }
    for (const name of ["without-log", "before"]) {
      if (flags.has(name)) throw argumentError(`--${name} goes with --data-dir`);
    }
    const [root = "/"] = words;
    printer.keepClean();
    await using session = await connect({ lists: true });
    const { client, signal } = session;
    const entries = await readSubtree(client, root, { quorum: flags.has("quorum"), signal });
    for (const entry of entries) {
      printer.line(formatEntry(entry));
      if (`${entry.key}${entry.value ?? ""}`.includes(REPLACEMENT_CHARACTER)) {
        printer.error(
          `Warning:  ${root.replace(/\/+$/, "")}${entry.key}: may hold bytes that the server cannot print`,
        );
      }
    }
    return ExitCode.Success;
  },
};
