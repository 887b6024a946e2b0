// `apply` makes a directory match a YAML, JSON, .env or export file.

import { fileFormatOf } from "../dump/format.ts";
import { argumentError } from "../errors.ts";
import type { Command } from "./command.ts";

export const apply: Command = {
  name: "apply",
  usage: "DIR",
  summary: "make a directory match a YAML, JSON, .env or export file, in one transaction",
  example: "kvctl apply /config --file base.yaml --prune",
  flags: [
    { name: "file", kind: "text", help: "the file to apply; - reads standard input" },
    { name: "format", kind: "text", help: "yaml, json, env or jsonl (default: from the file name)" },
    { name: "prune", kind: "boolean", help: "delete keys that the file lacks, unless hidden or expiring" },
    { name: "dry-run", kind: "boolean", help: "print the difference and write nothing" },
    { name: "batches", kind: "boolean", help: "write in several steps if one transaction is not possible" },
  ],
  run: async (call) => {
    const [directory = "", ...rest] = call.words;
    const file = call.flags.text("file");
    if (directory === "" || rest.length > 0 || file === undefined)
      throw argumentError("expected one directory and --file");
    const format = fileFormatOf(call.flags.text("format"));
    await (await import("../data/lazy.ts")).applyFile(call, { directory, file, format });
  },
};
