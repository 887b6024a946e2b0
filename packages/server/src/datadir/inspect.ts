// Checks the data and WAL directories before they are opened. A member that starts from the wrong directory
// looks healthy while its keys are missing.

import * as nodePath from "node:path";
import { pathsOf, checkWalPresent, Wal, type FileSystem } from "@kv/wal";
import { isWalFile } from "@kv/wal/internal";
import { StartError } from "../errors/fatal-errors.ts";
import type { StartContext } from "../start/bootstrap.ts";
import { checkV3Data } from "../start/checks/v3-data.ts";

/** Returns whether there is a WAL to restart from. @throws {StartError | WalError} */
export async function checkDataDir(context: StartContext): Promise<boolean> {
  const { config, paths, fileSystem, logger } = context;
  const walDir = paths.wal;
  await checkV3Data(context);

  // Unrelated files in the WAL directory would be reported as a corrupt or locked WAL.
  const hasWal = await Wal.exists(walDir, fileSystem);
  const files = hasWal ? await fileSystem.list(walDir) : [];
  if (!files.some((name) => name.includes(".wal"))) {
    if (isInside(walDir, paths.member)) {
      const fields = { code: "data-dir-inside-wal-dir", walDir, dataDir: config.dataDir };
      throw new StartError("E_DATA_DIR", "--wal-dir must not contain the data directory", { fields });
    }
    if (files.length > 0) {
      const fields = { code: "wal-dir-not-empty", walDir, files: files.join(",") };
      throw new StartError("E_DATA_DIR", "the WAL directory contains other files but no WAL", { fields });
    }
  }

  if (hasWal) {
    // A restored backup needs its own WAL: the old one would replay the writes that the restore was to undo.
    // An unused directory that cannot be read does not stop the start.
    const unused = await findUnusedWal(context).catch(() => null);
    if (unused === null) return true;
    const fields = { code: "unused-wal", walDir, unused };
    logger.warn("ignoring a second WAL in the data directory because --wal-dir is set", fields);
    return true;
  }

  const found = await findUnusedWal(context);
  if (found !== null) {
    const fields = { code: "wal-not-moved", walDir, found, hint: "stop the service before you move the WAL" };
    throw new StartError("E_DATA_DIR", "--wal-dir has no WAL, but the data directory has one", { fields });
  }
  await checkWalPresent(paths, fileSystem);
  // Both imply an earlier start: the first start creates the snapshot directory, and the flag needs a WAL.
  if (config.forceNewCluster || (await fileSystem.status(paths.snap)) !== null)
    logger.warn("no WAL found: this member starts without any keys", { code: "wal-missing", walDir });
  return false;
}

/** Returns the data directory's own WAL directory if it has segments while --wal-dir points elsewhere. */
async function findUnusedWal({ config, paths, fileSystem }: StartContext): Promise<string | null> {
  const inside = pathsOf(config.dataDir).wal;
  const [used, other] = await Promise.all([paths.wal, inside].map((path) => fileSystem.status(path)));
  // One path may be a symlink to the other.
  if (other?.isDirectory !== true || isSameFile(used ?? null, other)) return null;
  return (await fileSystem.list(inside)).some(isWalFile) ? inside : null;
}

/**
 * Returns a check of whether a restart would still find the WAL that is open now. A disk that is mounted late
 * hides it, and so does a copy that replaces it.
 */
export async function watchWalDir({ paths, fileSystem }: StartContext): Promise<() => Promise<boolean>> {
  const directory = nodePath.resolve(paths.wal); // the program may change its working directory
  const opened = await fileSystem.status(directory);
  return async () =>
    isSameFile(await fileSystem.status(directory), opened) && Wal.exists(directory, fileSystem);
}

type FileStatus = Awaited<ReturnType<FileSystem["status"]>>;

function isSameFile(a: FileStatus, b: FileStatus): boolean {
  return a?.inode === b?.inode && a?.deviceId === b?.deviceId;
}

/** Whether `path` is `directory` or below it. */
export function isInside(
  directory: string,
  path: string,
  platform: typeof nodePath.posix = nodePath,
): boolean {
  const relative = platform.relative(directory, path);
  // Between two Windows drives there is no relative path, and `relative` returns the absolute one.
  return !relative.startsWith("..") && !platform.isAbsolute(relative);
}
