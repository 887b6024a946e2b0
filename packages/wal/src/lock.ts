// Ensures that only one process uses a directory.
//
// On Linux, the lock is an abstract Unix socket named after the directory's device and inode, plus flock on
// the directory. Both are atomic, and the kernel releases both when the process exits or crashes. The socket
// needs no external program but is invisible to other network namespaces, such as other containers. flock is
// visible there but needs a child process. The directory also counts as locked if /proc/locks lists one of
// its files, which means etcd is using it.
//
// Other platforms use a PID file, which is taken over if its owner is dead. An exclusive create decides
// between two processes that find the same dead owner.

import { closeSync, openSync } from "node:fs";
import * as fs from "node:fs/promises";
import * as net from "node:net";
import * as path from "node:path";
import { WalError } from "./errors.ts";
import { lockOpenFiles } from "./file-locks.ts";
import type { FileSystem } from "./file-system.ts";
import type { WalLogger, WalOptions } from "./options.ts";
import { hasCode } from "./system-error.ts";

/** The name of the PID file on platforms other than Linux. It is not part of the WAL. */
const LOCK_FILE = ".kv.lock";

/** An exclusive lock on a directory, held until it is released or the process exits. */
export interface DirectoryLock {
  /** Releases the lock. It is safe to call this twice. */
  release(): Promise<void>;
}

/**
 * Locks a directory without blocking. Warns through `logger` if processes in other network namespaces cannot
 * be excluded.
 *
 * @throws {WalError} `E_LOCKED` if any process, including this one, holds the lock; `E_IO` if locking fails.
 */
export async function lockDirectory(
  directory: string,
  fileSystem: FileSystem,
  options: Pick<WalOptions, "logger" | "isParentLocked"> = {},
): Promise<DirectoryLock> {
  const status = await fileSystem.status(directory).catch((cause: unknown) => {
    throw new WalError("E_IO", "the directory cannot be locked", { cause });
  });
  if (status === null) throw new WalError("E_IO", "the directory to lock does not exist");
  if (fileSystem.lockDirectory !== undefined) return fileSystem.lockDirectory(directory);
  if (process.platform !== "linux") return lockWithFile(path.resolve(directory, LOCK_FILE));
  const socket = await lockWithSockets(
    `kv-directory-${status.deviceId.toString(16)}-${status.inode.toString(16)}`,
  );
  try {
    await checkNoLockedFiles(directory, fileSystem);
    let fd = options.isParentLocked === true ? null : await lockAcrossNamespaces(directory, options.logger);
    return {
      async release() {
        if (fd !== null) closeSync(fd);
        fd = null;
        await socket.release();
      },
    };
  } catch (cause) {
    await socket.release();
    throw cause instanceof WalError
      ? cause
      : new WalError("E_IO", "the directory cannot be locked", { cause });
  }
}

/**
 * Takes the flock, which other containers can see. The lock lasts until the returned descriptor is closed.
 *
 * This uses a raw descriptor because a failed node may never release the lock, and Node.js crashes the
 * process if it garbage-collects an open `FileHandle`.
 */
async function lockAcrossNamespaces(directory: string, logger?: WalLogger): Promise<number> {
  const fd = openSync(directory, "r");
  try {
    const outcome = await lockOpenFiles([fd]);
    if (outcome.kind === "busy") throw locked();
    if (outcome.kind === "none") {
      logger?.warn("cannot lock the directory against other containers", {
        code: "dir-lock-unavailable",
        directory,
        reason: outcome.reason,
      });
    }
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

/**
 * The full length of `sun_path`. libuv 1.46, on which kv 1.5 can run, pads shorter names with zeros and later versions do
 * not, so the kernel would see two different names. libuv 1.47 to 1.50 (Node.js 22.16 and 24.1) rejects names
 * that contain zeros. Bun rejects names of the full length.
 */
const SOCKET_NAME_BYTES = "bun" in process.versions ? 0 : 108;

/**
 * Binds the padded and the unpadded socket name, because release a016240 knows only the unpadded one.
 *
 * Node.js versions disagree on how they pass the unpadded name to the kernel (see `SOCKET_NAME_BYTES`), and
 * each can bind only its own form. The other form is looked up in /proc/net/unix.
 */
async function lockWithSockets(name: string): Promise<DirectoryLock> {
  const unpadded = `\0${name}`;
  const names = new Set([unpadded.padEnd(SOCKET_NAME_BYTES, "-"), unpadded]);
  // The kernel prints zero bytes as "@".
  if (new RegExp(` @${name}@*$`, "m").test(await readProcFile("/proc/net/unix"))) throw locked();
  const servers: net.Server[] = [];
  const release = async (): Promise<void> => {
    for (const server of servers.splice(0)) await new Promise((resolve) => server.close(resolve));
  };
  try {
    for (const one of names) servers.push(await listen(one));
  } catch (cause) {
    await release();
    throw hasCode(cause, "EADDRINUSE")
      ? locked()
      : new WalError("E_IO", "the lock cannot be taken", { cause });
  }
  return { release };
}

/** Listens on an abstract socket. Incoming connections are closed immediately. */
function listen(name: string): Promise<net.Server> {
  const server = net.createServer((socket) => socket.destroy()).unref();
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    // Without `exclusive`, cluster workers would share the socket and therefore the lock.
    server.listen({ path: name, exclusive: true }, () => resolve(server));
  });
}

/** Locks by creating a PID file. The file is removed on release, and replaced if its owner is dead. */
export async function lockWithFile(file: string): Promise<DirectoryLock> {
  if (!(await createLockFile(file))) {
    const owner = Number.parseInt(await fs.readFile(file, "utf8"), 10);
    if (Number.isNaN(owner) || isAlive(owner)) throw lockedBy(file, owner);
    await fs.rm(file, { force: true });
    if (!(await createLockFile(file))) throw locked();
  }
  return { release: () => fs.rm(file, { force: true }) };
}

/** The error names the file because a power loss leaves it behind, and its PID may then be reused. */
function lockedBy(file: string, owner: number): WalError {
  const who = Number.isNaN(owner) ? "nobody" : `process ${owner}`;
  return new WalError(
    "E_LOCKED",
    `file already locked: ${file} names ${who}; if no server is running, remove the file`,
  );
}

/** Returns false if the file already exists. */
async function createLockFile(file: string): Promise<boolean> {
  try {
    await fs.writeFile(file, `${process.pid}\n`, { flag: "wx", mode: 0o600 });
    return true;
  } catch (cause) {
    if (hasCode(cause, "EEXIST")) return false;
    throw new WalError("E_IO", "the lock file cannot be written", { cause });
  }
}

/** Signal 0 tests whether a process exists. EPERM means that it exists but belongs to another user. */
function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return hasCode(error, "EPERM");
  }
}

/** Throws if a file in the directory is locked. etcd holds an exclusive lock on each segment that it uses. */
async function checkNoLockedFiles(directory: string, fileSystem: FileSystem): Promise<void> {
  const lockedFiles = await lockedInodes();
  if (lockedFiles.size === 0) return;
  for (const name of await fileSystem.list(directory)) {
    // If the WAL is directly in the data directory, `member` is locked by this process.
    if (name === "member") continue;
    const status = await fileSystem.status(path.join(directory, name));
    if (status !== null && lockedFiles.has(procIdentity(status.deviceId, status.inode))) throw locked();
  }
}

/** Parses /proc/locks, whose lines look like `1: FLOCK ADVISORY WRITE 4711 08:02:131 0 EOF`. */
async function lockedInodes(): Promise<Set<string>> {
  const identities = new Set<string>();
  const text = await readProcFile("/proc/locks");
  for (const line of text.split("\n")) {
    const fields = line.trim().split(/\s+/);
    const [kind, identity] = [fields[1], fields[5]];
    if ((kind === "FLOCK" || kind === "OFDLCK") && identity !== undefined) identities.add(identity);
  }
  return identities;
}

/** Returns "" if /proc is unavailable, as in some sandboxes. Only supplementary checks depend on it. */
function readProcFile(file: string): Promise<string> {
  return fs.readFile(file, "latin1").catch(() => "");
}

/** Formats a device and inode as /proc/locks does: major and minor in hex, the inode in decimal. */
function procIdentity(deviceId: bigint, inode: bigint): string {
  const major = ((deviceId >> 8n) & 0xfffn) | ((deviceId >> 32n) & ~0xfffn);
  const minor = (deviceId & 0xffn) | ((deviceId >> 12n) & ~0xffn);
  return `${hex2(major)}:${hex2(minor)}:${inode}`;
}

function hex2(value: bigint): string {
  return value.toString(16).padStart(2, "0");
}

function locked(): WalError {
  return new WalError("E_LOCKED", "file already locked");
}
