// Writes the input of `import`, and reports the progress.

import { readFileSync } from "node:fs";
import { basename } from "node:path";
import type { Client, Features } from "@kv/client";
import { argumentError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { bareMessage, isTemporary, nullOnFailure } from "../errors/format-error.ts";
import { Progress } from "../io/progress.ts";
import { repeatRead } from "../tree/read-tree.ts";
import { checkListable } from "../tree/unlisted-keys.ts";
import { queueWarning } from "./in-order-keys.ts";
import { parseDump } from "./etcd04.ts";
import type { Entry } from "./format.ts";
import { decodeText } from "../io/text-file.ts";
import { IMPORT_RETRY_TIMEOUT_MS } from "./bulk.ts";
import { ImportMarks } from "./import-marks.ts";
import { writeEntries } from "./write.ts";
import { checkAtomic, writeAtomically } from "./write-atomic.ts";
import type { Call } from "../cli/command.ts";

/** Writes the entries under the key argument, in one transaction with --atomic. */
export async function importEntries(
  call: Call,
  entries: readonly Entry[],
  concurrency: number,
): Promise<ExitCode> {
  if (call.flags.has("atomic")) return importAtomically(call, entries);
  let count = 0;
  try {
    await write(call, entries, concurrency, () => count++);
  } finally {
    // Exported keys are relative, so a user who omitted KEY may look for them in their original location.
    const place = call.words.length === 0 && call.printer.isStderrTerminal ? " below /" : "";
    call.printer.note(`imported ${count} of ${entries.length} keys${place}`);
  }
  return ExitCode.Success;
}

async function importAtomically(call: Call, entries: readonly Entry[]): Promise<ExitCode> {
  const { words, printer, connect } = call;
  checkAtomic(entries);
  const root = words[0] ?? "/";
  await using session = await connect({ writes: true });
  await checkListable(
    call,
    session,
    entries.map(({ key }) => key),
  );
  const index = await writeAtomically(session.client, entries, { root, signal: session.signal });
  const warning = queueWarning(entries, root, index);
  if (warning !== null) printer.note(warning);
  printer.note(`imported ${entries.length} of ${entries.length} keys`);
  return ExitCode.Success;
}

/** Imports an etcd 0.4 snapshot. */
export async function importDump(call: Call, file: string, concurrency: number): Promise<ExitCode> {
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
  call: Call,
  entries: readonly Entry[],
  concurrency: number,
  onWritten: (entry: Entry) => void,
): Promise<void> {
  const { words, flags, printer, connect } = call;
  using progress = new Progress(printer);
  let writtenCount = 0;
  const root = words[0] ?? "/";
  await using session = await connect();
  const { client } = session;
  // An import with --snap has only the hidden keys that --hidden names.
  if (flags.text("snap") === undefined)
    await checkListable(
      call,
      session,
      entries.map(({ key }) => key),
    );
  const { server, error } = entries.length > 1 ? await probeFeatures(client) : {};
  await using marks =
    server?.features.includes("history") === true ? new ImportMarks(client, root, entries) : undefined;
  const index = await writeEntries(client, entries, {
    root,
    concurrency,
    isBatched: (server?.level ?? 0) >= 1,
    marks,
    retryTimeoutMs: IMPORT_RETRY_TIMEOUT_MS,
    onWritten: (entry) => {
      onWritten(entry);
      progress.show(`${++writtenCount} of ${entries.length} ...`);
    },
  });
  progress.end();
  const markError = error ?? marks?.error ?? null;
  if (markError !== null)
    printer.warn(`kvctl undo may see this import as several changes: ${bareMessage(markError)}`);
  const warning = queueWarning(entries, root, index);
  if (warning !== null) printer.note(warning);
}

/** A failure does not stop the import, because a proxy may serve only /v2. Only a temporary failure is returned. */
async function probeFeatures(client: Client): Promise<{ server?: Features; error?: Error }> {
  try {
    return { server: await repeatRead(() => client.features()) };
  } catch (error) {
    nullOnFailure(error);
    return isTemporary(error) ? { error } : {};
  }
}
