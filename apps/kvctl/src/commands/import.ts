// `import` writes the output of `export`. With --snap it imports an etcd 0.4 snapshot, like etcdctl's
// `import`.

import { argumentError } from "../errors/kvctl-error.ts";
import type { Command } from "../cli/command.ts";
import { ALLOW_UNLISTED_FLAG } from "../tree/unlisted-keys.ts";

const CONCURRENCY = 10;

export const importCommand: Command = {
  name: "import",
  usage: "[KEY]",
  summary: "import the output of export or consul kv export under KEY; safe to run again",
  example: "kvctl import --file config.jsonl /config",
  flags: [
    { name: "file", kind: "text", help: "read from this file (default: -, standard input)" },
    {
      name: "atomic",
      kind: "boolean",
      help: "write all keys in one transaction: at most 128 keys and 1 MiB",
    },
    { name: "v3", kind: "boolean", help: "write the keys to the v3 API of an etcd 3 cluster" },
    { name: "snap", kind: "text", help: "import this etcd 0.4 snapshot (/v2/migration/snapshot) instead" },
    { name: "hidden", kind: "texts", help: "with --snap: also import this hidden key; may be repeated" },
    ALLOW_UNLISTED_FLAG,
    { name: "c", kind: "integer", help: `number of concurrent writes (default: ${CONCURRENCY})` },
  ],
  run: async (call) => {
    const file = call.flags.text("snap");
    if (call.words.length > 1)
      throw argumentError("expected at most one key; use --file to read from a file");
    const concurrency = call.flags.integer("c") ?? CONCURRENCY;
    if (concurrency < 1) throw argumentError("-c must be at least 1");
    const isV3 = call.flags.has("v3");
    if (file !== undefined && isV3) throw argumentError("--snap cannot be used with --v3");
    const isAtomic = call.flags.has("atomic");
    if (isAtomic && (isV3 || file !== undefined))
      throw argumentError("--atomic cannot be used with --v3 or --snap");
    const { importDump, importEntries } = await import("../dump/import.ts");
    if (file !== undefined) return importDump(call, file, concurrency);
    // export's --hidden takes no value, but this one does. If the user adds it here by habit, it consumes KEY
    // and everything is imported under /. Reject that only on a terminal, because existing scripts may rely
    // on it.
    if (call.words.length === 0 && call.flags.texts("hidden").length > 0 && call.printer.isStderrTerminal) {
      throw argumentError("--hidden KEY requires --snap; hidden keys in an export are always imported");
    }

    // Parse the whole input before writing, so that an invalid file changes nothing.
    const source = call.flags.text("file") ?? "-";
    const entries = await (await import("../dump/read.ts")).readEntries(source, call);
    if (entries.length === 0) {
      throw argumentError(`nothing to import: ${source === "-" ? "standard input" : source} has no keys`);
    }
    if (isV3) return (await import("../migration/import-v3.ts")).importIntoV3(call, entries, concurrency);
    return importEntries(call, entries, concurrency);
  },
};
