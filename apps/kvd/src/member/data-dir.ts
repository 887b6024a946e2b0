// Checks whether the data directory belongs to a member or a proxy, and whether it is writable. @kv/server
// checks its contents.

import { access, constants, readdir, rm, rmdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { nodeFileSystem } from "@kv/server";
import type { ServerConfig } from "@kv/server";
import { hasWal as findWal } from "@kv/server/internal/grpc";
import { KvdError } from "../errors.ts";
import { AUTO_TLS_FOLDER } from "../config/auto-tls-config.ts";
import { quote } from "../config/flag-set.ts";
import type { Logger } from "../log/logger.ts";
import { isSystemError, systemErrorText } from "../log/system-error.ts";
import type { SystemError } from "../log/system-error.ts";

const PROBE_FILE = ".touch";

/**
 * Determines what the directory was used for, and warns about unrelated entries. A nested data directory gets
 * its own warning: it may be a backup that `cp -r` put one level too deep, or --data-dir may name the parent.
 *
 * @throws {KvdError} `E_DATA_DIR` if it cannot be listed or has both member and proxy data.
 */
export async function inspectDataDir(
  dir: string,
  logger: Logger,
  { replaceEtcd3 = false }: Pick<ServerConfig, "replaceEtcd3"> = {},
): Promise<"member" | "proxy" | "empty"> {
  const names = await listDataDir(dir);
  for (const name of names) {
    if (name === "member" || name === "proxy" || name.startsWith("replaced-")) continue;
    if (replaceEtcd3 && name === AUTO_TLS_FOLDER) continue;
    logger.warn(
      `found invalid file/dir ${name} under data dir ${dir} (Ignore this if you are upgrading etcd)`,
      { code: "data-dir-unknown-entry" },
    );
    const inside = join(dir, name);
    if (!(await isDirectory(join(inside, "member")))) continue;
    logger.warn("ignoring a data directory nested inside the data directory", {
      code: "nested-data-dir",
      path: inside,
    });
  }
  const isMember = names.includes("member");
  if (!names.includes("proxy")) return isMember ? "member" : "empty";
  if (isMember) {
    // Early etcd 2.2 releases left such directories.
    throw new KvdError("E_DATA_DIR", "invalid datadir. Both member and proxy directories exist.", {
      fields: { code: "data-dir-member-and-proxy", dir },
    });
  }
  return "proxy";
}

/** Whether a member has run from these directories before. @throws {KvdError} `E_DATA_DIR` */
export function hasWal(config: Pick<ServerConfig, "dataDir" | "walDir">): Promise<boolean> {
  return findWal(config, nodeFileSystem).catch((cause: unknown) => {
    throw unreadable(config.walDir ?? config.dataDir, cause);
  });
}

function unreadable(dir: string, cause: unknown): KvdError {
  const fields = { code: "data-dir-unreadable" };
  return new KvdError("E_DATA_DIR", `error listing data dir: ${dir}`, { fields, cause });
}

/**
 * Lists a directory. A missing directory counts as empty.
 *
 * @throws {KvdError} `E_DATA_DIR`
 */
async function listDataDir(dir: string): Promise<readonly string[]> {
  try {
    return await readdir(dir);
  } catch (error) {
    if (!isSystemError(error)) throw error;
    if (error.code === "ENOENT") return [];
    throw unreadable(dir, error);
  }
}

/**
 * Matches paths that were probably not unquoted or expanded:
 * - quotes, whitespace and line endings from an environment file, which only a shell or systemd strips;
 * - a leading dash, which is the next flag if the variable with the path was empty;
 * - `~/` and `$NAME`, which systemd and Docker do not expand in environment files, nor bash in
 *   `--data-dir=~/kv`;
 * - a trailing comment, which systemd and Docker treat as part of the value.
 */
const UNEXPANDED = /^["'\s-]|^~(?:\/|$)|^\$|["'\s]$|\s#|#\s|\p{Cc}/u;

/**
 * Rejects a path that would start an empty member next to the intended directory. An existing directory is
 * accepted whatever its name.
 *
 * @throws {KvdError} `E_DATA_DIR`
 */
export async function rejectUnexpandedPath(dir: string): Promise<void> {
  if (!UNEXPANDED.test(dir) || (await nodeFileSystem.status(dir)) !== null) return;
  throw new KvdError("E_DATA_DIR", "directory does not exist, and its name looks like a quoting mistake", {
    fields: { code: "data-dir-name-suspicious", dir: quote(dir) },
  });
}

/**
 * Creates the directory if necessary and writes a probe file. Returns whether it created the directory.
 *
 * @throws {KvdError} `E_DATA_DIR`
 */
export async function ensureWritable(dir: string): Promise<boolean> {
  const probe = join(dir, PROBE_FILE);
  const isNew = !(await isDirectory(dir));
  try {
    await nodeFileSystem.makeDirectory(dir);
    await writeFile(probe, "");
    await rm(probe);
  } catch (error) {
    if (!isSystemError(error)) throw error;
    throw inaccessibleDataDir(error);
  }
  return isNew;
}

/**
 * Checks what {@link ensureWritable} does, without writing. A missing directory passes, because a service manager may
 * create it.
 *
 * @throws {KvdError} `E_DATA_DIR`
 */
export async function checkWritable(dir: string): Promise<void> {
  try {
    await access(dir, constants.W_OK | constants.X_OK);
  } catch (error) {
    if (!isSystemError(error)) throw error;
    if (error.code !== "ENOENT") throw inaccessibleDataDir(error);
  }
}

/**
 * Removes the empty directory that a failed start created. Wrapper scripts take its existence to mean that
 * the member has run, and would then bootstrap a separate cluster or fail to join.
 */
export async function removeIfEmpty(dir: string): Promise<void> {
  try {
    await rmdir(dir);
  } catch (error) {
    if (!isSystemError(error)) throw error; // it is not empty, or already gone
  }
}

/** An inaccessible path counts as not a directory. */
async function isDirectory(path: string): Promise<boolean> {
  const status = await nodeFileSystem.status(path).catch(() => null);
  return status?.isDirectory === true;
}

/** Wraps a system error from the data directory in etcd's message. */
export function inaccessibleDataDir(cause: SystemError): KvdError {
  const message = `cannot access data directory: ${systemErrorText(cause)}`;
  return new KvdError("E_DATA_DIR", message, { fields: { code: "data-dir-inaccessible" }, cause });
}
