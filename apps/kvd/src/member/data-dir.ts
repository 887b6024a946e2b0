// What kvd checks about the data directory around the opening of the listeners: whose it is, and
// whether it can be written. What is inside is the business of @kv/server.

import { readdir, rm, rmdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { nodeFileSystem } from "@kv/server";
import type { ServerConfig } from "@kv/server";
import { KvdError } from "./errors.ts";
import { quote } from "./flag-set.ts";
import type { Logger } from "./logger.ts";
import { isSystemError, systemErrorText } from "./system-error.ts";

const PROBE_FILE = ".touch";

/**
 * Finds out what the directory was used for, and logs what does not belong there: a backup, too, that `cp -r` has put into
 * the directory instead of in its place, or the directory of a service, whose member is one level below.
 *
 * @throws {KvdError} `E_DATA_DIR` when it cannot be listed or is both kinds.
 */
export async function inspectDataDir(dir: string, logger: Logger): Promise<"member" | "proxy" | "empty"> {
  const names = await namesIn(dir);
  for (const name of names) {
    if (name === "member" || name === "proxy") continue;
    logger.warn(
      `found invalid file/dir ${name} under data dir ${dir} (Ignore this if you are upgrading etcd)`,
    );
    const inside = join(dir, name);
    if (!(await isDirectory(join(inside, "member")))) continue;
    logger.warn(
      `${inside} is a data directory by itself, and not used: if its keys are meant, start with --data-dir ${inside}`,
    );
  }
  const isMember = names.includes("member");
  if (!names.includes("proxy")) return isMember ? "member" : "empty";
  if (isMember) {
    // Early versions of etcd 2.2 have left such directories.
    throw new KvdError(
      "E_DATA_DIR",
      "invalid datadir. Both member and proxy directories exist. (The data is in `member`; `proxy` has only addresses: remove that one to go on as a member)",
    );
  }
  return "proxy";
}

/**
 * Quotes, blanks and line ends as a file of variables has them, which only a shell or systemd takes away; and the dash of
 * the next flag, where the variable with the name is empty. `~/` and `$NAME` are what only a shell replaces: not bash in
 * `--data-dir=~/kv`, and neither systemd nor Docker in a file of variables. To both of them a comment behind a value is a part
 * of it.
 */
const LEFTOVER = /^["'\s-]|^~(?:\/|$)|^\$|["'\s]$|\s#|#\s|\p{Cc}/u;

/**
 * Refuses to begin with nothing in a new directory beside the one that is meant. One that is there is taken, whatever
 * its name.
 *
 * @throws {KvdError} `E_DATA_DIR`
 */
export async function refuseLeftovers(dir: string): Promise<void> {
  if (!LEFTOVER.test(dir) || (await nodeFileSystem.status(dir)) !== null) return;
  throw new KvdError(
    "E_DATA_DIR",
    `there is no directory ${quote(dir)}: do its dashes, quotes, blanks, line ends, comment, ~ or $ belong to the name? If so, make it; else take them out of the flag or variable`,
  );
}

/** Whether a member has run here: then its log says who belongs to the cluster, and no flag does. */
export async function hasLog(config: Pick<ServerConfig, "dataDir" | "walDir">): Promise<boolean> {
  // The second place is that of 2.0.0, which @kv/server moves.
  const places =
    config.walDir === null
      ? [join(config.dataDir, "member", "wal"), join(config.dataDir, "wal")]
      : [config.walDir];
  const names = await Promise.all(places.map(namesIn));
  return names.flat().some((name) => name.endsWith(".wal"));
}

/**
 * Creates the directory if need be, and writes a file there to see whether it can. Resolves with whether it was created.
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
    const reason = systemErrorText(error);
    throw new KvdError("E_DATA_DIR", `cannot access data directory: ${reason}`, { cause: error });
  }
  return isNew;
}

/**
 * Takes a directory away that a refused start has created, if it is empty: scripts around the server look whether it is there, and
 * begin a cluster of its own, or none, with what they take for a member.
 */
export async function takeBack(dir: string): Promise<void> {
  try {
    await rmdir(dir);
  } catch (error) {
    if (!isSystemError(error)) throw error; // something is in it, or it is gone
  }
}

/** What may not be looked at counts as none. */
async function isDirectory(path: string): Promise<boolean> {
  const status = await nodeFileSystem.status(path).catch(() => null);
  return status?.isDirectory === true;
}

async function namesIn(dir: string): Promise<readonly string[]> {
  try {
    return await readdir(dir);
  } catch (error) {
    if (!isSystemError(error)) throw error;
    if (error.code === "ENOENT") return [];
    throw new KvdError("E_DATA_DIR", `error listing data dir: ${dir}`, { cause: error });
  }
}
