// `apply` makes a directory match a YAML, JSON, .env or export file.

import { FILE_FLAGS } from "../apply/file-flags.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { checkSubtreeArgument } from "../cli/arguments.ts";
import type { Command } from "../cli/command.ts";
import { ALLOW_UNLISTED_FLAG } from "../tree/unlisted-keys.ts";

export const apply: Command = {
  name: "apply",
  usage: "DIR",
  summary: "make a directory match a YAML, JSON, .env or export file, in one transaction",
  details:
    "Each value in the file becomes a key under DIR. To revert the last change, run 'kvctl undo DIR'. To list all changes, run 'kvctl history DIR'.",
  example: "kvctl apply /config --file base.yaml --file production.yaml --prune",
  hasJson: true,
  flags: [
    ...FILE_FLAGS,
    { name: "prune", kind: "boolean", help: "delete keys that the file lacks, unless hidden or expiring" },
    { name: "yes", kind: "boolean", help: "with --prune: allow a trailing slash in DIR" },
    ALLOW_UNLISTED_FLAG,
    { name: "dry-run", kind: "boolean", help: "print the difference and write nothing" },
    { name: "batches", kind: "boolean", help: "write in several steps if one transaction is not possible" },
  ],
  run: async (call) => {
    const [directory = "", ...rest] = call.words;
    if (directory === "" || rest.length > 0 || call.flags.texts("file").length === 0)
      throw argumentError("expected one directory and --file, as in: kvctl apply /config --file config.yaml");
    if (call.flags.has("prune")) checkSubtreeArgument(call, directory);
    else if (call.flags.has("yes")) throw argumentError("--yes requires --prune");
    await (await import("../apply/apply.ts")).applyFile(call, directory);
  },
};
