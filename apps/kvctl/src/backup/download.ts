// `backup --to` downloads a backup, verifies it, makes it durable, and only then removes old ones. It holds one
// chunk in memory at a time.

import { mkdir, open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { BackupDecoder, BackupError, backupFileName } from "@kv/server/stored";
import { bareMessage, isConnectionFailure } from "../cli/format-error.ts";
import type { Call } from "../commands/command.ts";
import { codeOf, KvctlError, messageOf } from "../errors.ts";
import { formatMegabytes, Progress } from "../io/progress.ts";
import { aheadOf, listBackups, partialPath, removeAbandoned, rotate } from "./directory.ts";

export interface DownloadOptions {
  readonly directory: string;
  /** The number of backups to keep; undefined keeps all. */
  readonly keep: number | undefined;
  readonly isStale: boolean;
}

/** Saves a backup in `directory` and prints its path. */
export async function downloadBackup(
  call: Call,
  { directory, keep, isStale }: DownloadOptions,
): Promise<void> {
  const { printer, globals } = call;
  await using session = await call.connect({ lists: true, writes: !isStale });
  const { client } = session;
  // A download has no time limit, unless --total-timeout sets one.
  const signal = globals.listing.totalTimeoutMs === globals.totalTimeoutMs ? session.signal : undefined;
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await removeAbandoned(directory);
    using progress = new Progress(printer);
    const chunks = client.download(`/kv/backup?record=false&stale=${isStale}`, { signal });
    const name = await save(chunks, directory, progress);
    progress.end();
    printer.line(join(directory, name));
    const ahead = aheadOf(name, await listBackups(directory)).at(-1);
    if (ahead !== undefined)
      printer.warn(`${ahead} has a higher index and is kept: did the cluster lose data?`);
    for (const old of keep === undefined ? [] : await rotate(directory, name, keep))
      printer.hint(`removed ${old}`);
  } catch (cause) {
    if (!(cause instanceof BackupError || (cause instanceof Error && "syscall" in cause))) throw cause;
    const hint = codeOf(cause) === "ENOSPC" ? ". Old backups are removed only after a new one is saved" : "";
    throw new KvctlError("E_FILE", `backup failed: ${messageOf(cause)}${hint}`, { cause });
  }
  if (isStale) return; // its data may be of any age
  // Report success only now, so that a full backup disk triggers the stale-backup alert.
  await client.request("POST", "/kv/backup/record", { idempotent: true, signal }).catch((error: unknown) => {
    printer.warn(`the backup is saved, but the cluster did not record its time: ${bareMessage(error)}`);
  });
}

/** Writes a verified backup under its final name, which it returns. Leaves no file behind on failure. */
async function save(
  chunks: AsyncIterable<Uint8Array>,
  directory: string,
  progress: Progress,
): Promise<string> {
  const partial = partialPath(directory);
  const decoder = new BackupDecoder();
  let sizeBytes = 0;
  try {
    await using file = await open(partial, "wx", 0o600);
    for await (const chunk of chunks) {
      decoder.push(chunk);
      await file.appendFile(chunk);
      sizeBytes += chunk.length;
      progress.show(`downloaded ${formatMegabytes(sizeBytes)}`);
    }
    const name = backupFileName(decoder.end());
    await file.sync();
    await rename(partial, join(directory, name));
    await using parent = await open(directory, "r");
    await parent.sync();
    return name;
  } catch (cause) {
    if (sizeBytes === 0 || !isConnectionFailure(cause)) throw cause;
    const message = `backup failed: the download was interrupted after ${formatMegabytes(sizeBytes)}`;
    throw new KvctlError("E_COMMAND", message, { cause });
  } finally {
    await rm(partial, { force: true });
  }
}
