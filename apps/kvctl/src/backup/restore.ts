// `restore` writes a data directory from a backup file, offline.

import { lchown, readdir, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { loadBackup, NO_TIME, restoreState } from "@kv/server/internal/backend";
import { BackupError, type RestoreOptions } from "@kv/server/stored";
import { messageOf } from "@kv/shared/error-message";
import { pathsOf, WalError } from "@kv/wal";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Call } from "../cli/command.ts";
import { Progress } from "../io/progress.ts";
import { aheadOf, listBackups } from "./directory.ts";
import { readSnapshotOrChunks } from "./etcd-snapshot.ts";
import { sourceName } from "./source.ts";

/** Restores `source`: a backup file, a snapshot of etcd, `-` for stdin, or a directory, whose newest backup is used. */
export async function restoreFrom(
  source: string,
  options: RestoreOptions,
  { globals, printer }: Call,
): Promise<void> {
  let file = source;
  try {
    if (source !== "-" && (await stat(source)).isDirectory()) file = await newestIn(source);
    const { member, wal } = pathsOf(options.dataDir, { walDir: options.walDir ?? "" });
    const parents = await Promise.all([member, wal].map(nearestExistingParent));
    using progress = new Progress(printer);
    const restored = await restoreState(async (pause) => {
      const content = await readSnapshotOrChunks(file, progress, printer);
      const loaded = "store" in content ? content : await loadBackup(content, pause);
      progress.show("writing the data directory");
      return loaded;
    }, options);
    const { backup, memberId, clusterId, level, index, isAuthEnabled } = restored;
    if (process.geteuid?.() === 0) {
      await inheritOwner(member, parents[0] ?? "/");
      if (options.walDir !== undefined) await inheritOwner(wal, parents[1] ?? "/");
    }
    progress.end();
    const time = backup.time === NO_TIME ? null : backup.time;
    if (globals.output === "json")
      return printer.json({ file, time, clusterId, memberId, level, index, isAuthEnabled });
    printer.line(
      `Restored ${sourceName(file)}${time === null ? "" : `, taken at ${time},`} into ${options.dataDir}`,
    );
    printer.line(
      `cluster=${clusterId} member=${memberId} level=${level} index=${index} auth=${isAuthEnabled ? "on" : "off"}`,
    );
  } catch (cause) {
    throw new KvctlError("E_FILE", `restore failed: ${describe(cause, sourceName(file))}`, { cause });
  }
}

async function newestIn(directory: string): Promise<string> {
  const backups = await listBackups(directory);
  const name = backups.at(-1);
  if (name !== undefined) {
    const ahead = aheadOf(name, backups).at(-1);
    if (ahead === undefined) return join(directory, name);
    const problem = `the newest backup, ${name}, has a lower index than ${ahead}`;
    throw new KvctlError("E_FILE", `${problem}. Name the file to restore`);
  }
  const hint = "To restore a copy from backup --data-dir, start kvd on it with --force-new-cluster";
  throw new KvctlError("E_FILE", `${directory} contains no kv-*.backup file. ${hint}`);
}

/** Returns the directory in which `path` would be created, or `path` itself if it exists. */
async function nearestExistingParent(path: string): Promise<string> {
  let existing = resolve(path);
  while (existing !== dirname(existing) && (await stat(existing).catch(() => null)) === null)
    existing = dirname(existing);
  return existing;
}

/** Gives what root has created under `parent` to its owner, so that a service that runs as that user can start. */
async function inheritOwner(path: string, parent: string): Promise<void> {
  const { uid, gid } = await stat(parent);
  if (uid === 0) return;
  for (const name of await readdir(path, { recursive: true })) await lchown(join(path, name), uid, gid);
  for (let created = resolve(path); created !== parent; created = dirname(created))
    await lchown(created, uid, gid);
}

/** Rethrows unexpected errors. */
function describe(error: unknown, file: string): string {
  if (error instanceof BackupError)
    return error.code === "E_OPTION" ? error.message : `${file}: ${error.message}`;
  if (error instanceof WalError && error.code === "E_EXISTS")
    return `${error.message}. Stop the member and move its data away first`;
  if (
    error instanceof WalError ||
    error instanceof KvctlError ||
    (error instanceof Error && "syscall" in error)
  )
    return messageOf(error);
  throw error;
}
