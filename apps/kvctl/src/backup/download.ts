// `backup --to` downloads a backup, verifies it, makes it durable, and only then removes old ones. It holds one
// chunk in memory at a time.

import { fstatSync, fsyncSync } from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { formatSize } from "@kv/shared/size";
import type { Client } from "@kv/client";
import { BackupError } from "@kv/server/stored";
import { BackupDecoder, backupFileName } from "@kv/server/internal/stored";
import { messageOf } from "@kv/shared/error-message";
import { nodeFileSystem } from "@kv/wal";
import { usageError } from "../flags/flags.ts";
import { bareMessage, isConnectionFailure } from "../errors/format-error.ts";
import { readAppliedIndex } from "../cluster/member-metrics.ts";
import type { Call } from "../cli/command.ts";
import { codeOf, KvctlError } from "../errors/kvctl-error.ts";
import type { Printer } from "../io/print.ts";
import { Progress } from "../io/progress.ts";
import { openPrivateStream } from "../io/stdout.ts";
import { isTerminal } from "../io/terminal.ts";
import { aheadOf, listBackups, partialPath, removeAbandoned, rotate } from "./directory.ts";

const STDOUT = 1;
/** Gives a busy survivor time to report its index, unless --timeout is longer. */
const PROBE_TIMEOUT_MS = 3_000;

export interface DownloadOptions {
  /** `-` selects stdout. */
  readonly directory: string;
  /** The number of backups to keep; undefined keeps all. */
  readonly keep: number | undefined;
  readonly isStale: boolean;
}

/** Yields a backup's chunks, and returns its file name once the checksum is verified. */
type Download = AsyncGenerator<Uint8Array, string, void>;

/** Saves a backup in `directory` and prints its path, or writes the backup to stdout. */
export async function downloadBackup(call: Call, options: DownloadOptions): Promise<void> {
  const { printer, globals } = call;
  const { directory, isStale } = options;
  if (directory === "-") {
    if (isTerminal(STDOUT)) throw usageError("--to - requires a pipe or a redirection", "kvctl backup");
    if (globals.output === "json") printer.warn("-o json is ignored with --to -");
    printer.keepPromptsOffStdout();
  }
  await using session = await call.connect({ lists: true, writes: !isStale });
  const { client, downloadSignal: signal } = session;
  const endpoint = isStale ? await mostAdvanced(client, call) : undefined;
  const chunks = verified(
    client.download(`/kv/backup?record=false&stale=${isStale}`, { signal, endpoint }),
    printer,
  );
  try {
    await (directory === "-" ? writeToStdout(chunks) : saveAndRotate(chunks, options, call));
  } catch (cause) {
    if (!(cause instanceof BackupError || (cause instanceof Error && "syscall" in cause))) throw cause;
    const isFull = codeOf(cause) === "ENOSPC" && directory !== "-";
    const hint = isFull ? ". Old backups are removed only after a new one is saved" : "";
    throw new KvctlError("E_FILE", `backup failed: ${messageOf(cause)}${hint}`, { cause });
  }
  if (isStale) return; // its data may be of any age
  // Report success only now, so that a full backup disk triggers the stale-backup alert.
  await client.request("POST", "/kv/backup/record", { idempotent: true, signal }).catch((error: unknown) => {
    printer.warn(`the backup is saved, but the cluster did not record its time: ${bareMessage(error)}`);
  });
}

/** Returns the endpoint that has applied the most entries, or undefined if there is nothing to compare. */
async function mostAdvanced(client: Client, { globals, printer }: Call): Promise<string | undefined> {
  const { endpoints } = client;
  if (endpoints.length === 1) return undefined;
  const timeoutMs = Math.max(globals.timeoutMs, PROBE_TIMEOUT_MS);
  const indexes = await Promise.all(
    endpoints.map((endpoint) => readAppliedIndex(client, endpoint, timeoutMs)),
  );
  const unknown = endpoints.filter((_, at) => indexes[at] === null);
  if (unknown.length > 0)
    printer.warn(`cannot compare with ${unknown.join(", ")}, which may have newer data`);
  return endpoints[indexes.indexOf(Math.max(...indexes.filter((index) => index !== null)))];
}

async function* verified(chunks: AsyncIterable<Uint8Array>, printer: Printer): Download {
  using progress = new Progress(printer);
  const decoder = new BackupDecoder();
  let sizeBytes = 0;
  try {
    for await (const chunk of chunks) {
      decoder.push(chunk);
      yield chunk;
      sizeBytes += chunk.length;
      progress.show(`downloaded ${formatSize(sizeBytes)}`);
    }
    return backupFileName(decoder.end());
  } catch (cause) {
    if (sizeBytes === 0 || !isConnectionFailure(cause)) throw cause;
    const message = `backup failed: the download was interrupted after ${formatSize(sizeBytes)}`;
    throw new KvctlError("E_COMMAND", message, { cause });
  }
}

/** Bypasses the printer, which applies no backpressure and treats a closed pipe as success. */
async function writeToStdout(chunks: Download): Promise<void> {
  const stream = openPrivateStream(STDOUT, () => process.stdout);
  stream.on("error", () => undefined); // the write's callback gets the same error
  const write = promisify<Uint8Array, void>(stream.write.bind(stream));
  for await (const chunk of chunks) await write(chunk);
  if (fstatSync(STDOUT).isFile()) fsyncSync(STDOUT);
}

async function saveAndRotate(
  chunks: Download,
  { directory, keep }: DownloadOptions,
  { globals, printer }: Call,
): Promise<void> {
  await nodeFileSystem.makeDirectory(directory);
  await removeAbandoned(directory);
  const name = await save(chunks, directory);
  if (globals.output === "json") printer.json({ file: join(directory, name) });
  else printer.line(join(directory, name));
  const ahead = aheadOf(name, await listBackups(directory)).at(-1);
  if (ahead !== undefined)
    printer.warn(`${ahead} has a higher index and is kept: did the cluster lose data?`);
  for (const old of keep === undefined ? [] : await rotate(directory, name, keep))
    printer.hint(`removed ${old}`);
}

/** Writes a backup under its final name, which it returns. Leaves no file behind on failure. */
async function save(chunks: Download, directory: string): Promise<string> {
  const partial = partialPath(directory);
  try {
    await using file = await open(partial, "wx", 0o600);
    let next = await chunks.next();
    for (; next.done !== true; next = await chunks.next()) await file.appendFile(next.value);
    await file.sync();
    await rename(partial, join(directory, next.value));
    await nodeFileSystem.syncDirectory(directory);
    return next.value;
  } finally {
    await chunks.return("");
    await rm(partial, { force: true });
  }
}
