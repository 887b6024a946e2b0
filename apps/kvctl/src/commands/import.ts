// `import` writes the output of `export`. With --snap it imports an etcd 0.4 snapshot, like etcdctl's
// `import`.

import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { argumentError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { Progress } from "../io/progress.ts";
import { queueWarning } from "../dump/in-order-keys.ts";
import { readEntries } from "../dump/read.ts";
import { parseDump } from "../dump/etcd04.ts";
import type { Entry } from "../dump/format.ts";
import { decodeText } from "../io/text-file.ts";
import { IMPORT_RETRY_TIMEOUT_MS } from "../dump/bulk.ts";
import { shouldBatch, writeEntries } from "../dump/write.ts";
import { checkAtomic, writeAtomically } from "../dump/write-atomic.ts";
import type { Call, Command } from "../cli/command.ts";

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
    if (file !== undefined) return importDump(call, file, concurrency);
    // export's --hidden takes no value, but this one does. If the user adds it here by habit, it consumes KEY
    // and everything is imported under /. Reject that only on a terminal, because existing scripts may rely
    // on it.
    if (call.words.length === 0 && call.flags.texts("hidden").length > 0 && call.printer.isStderrTerminal) {
      throw argumentError("--hidden KEY requires --snap; hidden keys in an export are always imported");
    }

    // Parse the whole input before writing, so that an invalid file changes nothing.
    const source = call.flags.text("file") ?? "-";
    const entries = await readEntries(source, call);
    if (entries.length === 0) {
      throw argumentError(`nothing to import: ${source === "-" ? "standard input" : source} has no keys`);
    }
    if (isV3) return (await import("../migration/import-v3.ts")).importIntoV3(call, entries, concurrency);
    if (isAtomic) return importAtomically(call, entries);
    let count = 0;
    try {
      await write(call, entries, concurrency, () => count++);
    } finally {
      // Exported keys are relative, so a user who omitted KEY may look for them in their original location.
      const place = call.words.length === 0 && call.printer.isStderrTerminal ? " below /" : "";
      call.printer.note(`imported ${count} of ${entries.length} keys${place}`);
    }
    return ExitCode.Success;
  },
};

async function importAtomically(
  { words, printer, connect }: Call,
  entries: readonly Entry[],
): Promise<ExitCode> {
  checkAtomic(entries);
  const root = words[0] ?? "/";
  await using session = await connect({ writes: true });
  const index = await writeAtomically(session.client, entries, { root, signal: session.signal });
  const warning = queueWarning(entries, root, index);
  if (warning !== null) printer.note(warning);
  printer.note(`imported ${entries.length} of ${entries.length} keys`);
  return ExitCode.Success;
}

async function importDump(call: Call, file: string, concurrency: number): Promise<ExitCode> {
  const { printer, flags } = call;
  const bytes = readDump(file);
  if (bytes === null) {
    // etcdctl prints this on stdout.
    printer.line(`cannot read snapshot file ${file}`);
    return ExitCode.Failed;
  }
  const entries = parseDump(decodeText(bytes, file), { hidden: flags.texts("hidden"), nowMs: Date.now() });
  if (entries.length === 0) throw argumentError(`nothing to import: ${file} has no keys`);
  printer.outliveReader(); // a closed stdout must not abort the import
  printer.line(`starting to import snapshot ${basename(file)} with ${concurrency} clients`);
  const total = entries.filter(({ value }) => value !== null).length;
  let count = 0;
  const onWritten = ({ value }: Entry): void => {
    if (value !== null) count++;
  };
  try {
    await write(call, entries, concurrency, onWritten);
  } catch (error) {
    printer.note(`imported ${count} of ${total} keys`);
    throw error;
  }
  printer.line(`finished importing ${count} keys`);
  return ExitCode.Success;
}

function readDump(file: string): Uint8Array | null {
  try {
    return readFileSync(file);
  } catch {
    return null;
  }
}

async function write(
  { words, printer, connect }: Call,
  entries: readonly Entry[],
  concurrency: number,
  onWritten: (entry: Entry) => void,
): Promise<void> {
  using progress = new Progress(printer);
  let writtenCount = 0;
  const root = words[0] ?? "/";
  await using session = await connect();
  const index = await writeEntries(session.client, entries, {
    root,
    concurrency,
    isBatched: await shouldBatch(session.client, entries),
    retryTimeoutMs: IMPORT_RETRY_TIMEOUT_MS,
    onWritten: (entry) => {
      onWritten(entry);
      progress.show(`${++writtenCount} of ${entries.length} ...`);
    },
  });
  progress.end();
  const warning = queueWarning(entries, root, index);
  if (warning !== null) printer.note(warning);
}
