// The file system interface of this package, and its node:fs implementation. Tests substitute a disk that
// injects faults. Operations fail with the system error and are never retried. Hot path: the writes and
// fsyncs.

import * as fs from "node:fs";
import * as fsPromises from "node:fs/promises";
import { basename, dirname, resolve as resolvePath } from "node:path";
import { WalError } from "./errors.ts";
import { hasCode, isMissing } from "./system-error.ts";

/** The mode of new directories: accessible only to the owner. */
const DIRECTORY_MODE = 0o700;
/** The mode of WAL segments. */
export const SEGMENT_MODE = 0o600;
/** The mode of snapshot files, before the umask is applied. */
export const SNAPSHOT_MODE = 0o666;

/** An open file. All I/O is positional, and positions and lengths are in bytes. */
export interface FileHandle {
  /** The file descriptor. A file without one cannot be locked. */
  readonly fd?: number;
  /** Reads from `position` until `target` is full or the file ends. Resolves to the number of bytes read. */
  read(target: Uint8Array, position: number): Promise<number>;
  /** Writes the first `length` bytes of `source`. Returns the number of bytes written. */
  writeSync(source: Uint8Array, length: number, position: number): number;
  /** Like `writeSync`, but runs in the thread pool. Do not modify `source` until it resolves. */
  write(source: Uint8Array, length: number, position: number): Promise<number>;
  /** Truncates or zero-extends the file to `sizeBytes`. */
  truncate(sizeBytes: number): Promise<void>;
  /** Makes the file's content and size durable (fdatasync). */
  datasync(): Promise<void>;
  /** Like `datasync`, but blocks the calling thread. */
  datasyncSync(): void;
  /**
   * Opens the file a second time, for writes that need no `datasync`. Call it before the file is renamed. If it is
   * absent, the WAL calls `write` and then `datasync`.
   *
   * @internal
   */
  readonly openDurable?: (() => Promise<DurableWriter>) | undefined;
  /** Closes the file. The handle must not be used afterwards. */
  close(): Promise<void>;
}

/**
 * A file that is open with O_DSYNC.
 *
 * @internal
 */
export interface DurableWriter {
  /**
   * Writes `sources` consecutively, and resolves to the number of bytes written once they are durable. Unlike an
   * fsync, it does not make the rest of the file durable.
   */
  write(sources: readonly Uint8Array[], position: number): Promise<number>;
  close(): Promise<void>;
}

/** The result of `status`. `deviceId` and `inode` together identify a file on this machine. */
export interface FileStatus {
  readonly isDirectory: boolean;
  readonly sizeBytes: number;
  readonly deviceId: bigint;
  readonly inode: bigint;
  /** The number of hard links. If it is absent, the file is deleted in one step instead of incrementally. */
  readonly linkCount?: number;
}

/**
 * `read` opens an existing file read-only, and `write` read-write. `create` creates or truncates a file for
 * writing.
 */
export type OpenMode = "read" | "write" | "create";

/** The file operations that this package needs. Relative paths resolve against the working directory. */
export interface FileSystem {
  /** Lists a directory in no particular order. Rejects if it does not exist. */
  list(directory: string): Promise<string[]>;
  /** Returns a file's status, or null if the path does not exist. */
  status(path: string): Promise<FileStatus | null>;
  /** Durably creates a directory and its parents. Succeeds if it already exists. */
  makeDirectory(directory: string): Promise<void>;
  /** Opens a file. `permissions` applies only if the file is created. */
  open(path: string, mode: OpenMode, permissions: number): Promise<FileHandle>;
  /** Atomically renames a file, replacing `to`. The change is not durable until `syncDirectory`. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file. The change is not durable until `syncDirectory`. */
  remove(path: string): Promise<void>;
  /** Fsyncs a directory, which makes creations, renames and removals in it durable. */
  syncDirectory(directory: string): Promise<void>;
  /**
   * Locks a directory exclusively, and rejects if it is locked. Default: the operating system's locks, which
   * require the directory to exist on this machine.
   */
  lockDirectory?(directory: string): Promise<{
    /** Releases the lock. */
    release(): Promise<void>;
  }>;
}

/** The {@link FileSystem} backed by node:fs. */
export const nodeFileSystem: FileSystem = {
  list: (directory) => fsPromises.readdir(directory),

  async status(path) {
    const stats = await fsPromises.stat(path, { bigint: true }).catch(nullWhenMissing);
    if (stats === null) return null;
    return {
      isDirectory: stats.isDirectory(),
      sizeBytes: Number(stats.size),
      deviceId: stats.dev,
      inode: stats.ino,
      linkCount: Number(stats.nlink),
    };
  },

  makeDirectory: (directory) => makeDirectory(resolvePath(directory)),

  async open(path, mode, permissions) {
    const fd = await fromCallback<number>((done) => fs.open(path, OPEN_FLAGS[mode], permissions, done));
    // Windows lacks O_DSYNC. On macOS it does not flush the drive's cache, which Node's fdatasync does.
    return new NodeFileHandle(fd, process.platform === "linux" ? () => openDurable(path) : undefined);
  },

  rename: (from, to) => fsPromises.rename(from, to),

  remove: (path) => fsPromises.unlink(path),

  syncDirectory,
};

/**
 * Errors from file systems that cannot fsync a directory, such as SMB and the shared folders of virtual
 * machines and Docker Desktop. They are ignored so that these file systems remain usable.
 */
const CANNOT_SYNC_DIRECTORIES = ["EINVAL", "EBADF", "ENOTSUP"];

async function syncDirectory(directory: string): Promise<void> {
  // Windows cannot open a directory for fsync. It makes renames durable by other means.
  if (process.platform === "win32") return;
  const handle = await fsPromises.open(directory, "r").catch((error: unknown) => {
    // A user who may create entries in a directory but not list it has no way to fsync it.
    if (!hasCode(error, "EACCES")) throw error;
  });
  if (handle === undefined) return;
  try {
    await handle.sync();
  } catch (error) {
    if (!CANNOT_SYNC_DIRECTORIES.some((code) => hasCode(error, code))) throw error;
  } finally {
    await handle.close();
  }
}

/** A single read call must be smaller than 2 GiB. */
const READ_MAX_BYTES = 1024 * 1024 * 1024;

const OPEN_FLAGS = { read: "r", write: "r+", create: "w" } as const;

class NodeFileHandle implements FileHandle {
  readonly fd: number;
  readonly openDurable: FileHandle["openDurable"];

  constructor(fd: number, open: FileHandle["openDurable"]) {
    this.fd = fd;
    this.openDurable = open;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    let filled = 0;
    while (filled < target.length) {
      const count = await this.#readOnce(target, filled, position + filled);
      if (count === 0) break;
      filled += count;
    }
    return filled;
  }

  #readOnce(target: Uint8Array, offset: number, position: number): Promise<number> {
    const length = Math.min(target.length - offset, READ_MAX_BYTES);
    return fromCallback((done) => fs.read(this.fd, target, offset, length, position, done));
  }

  writeSync(source: Uint8Array, length: number, position: number): number {
    return fs.writeSync(this.fd, source, 0, length, position);
  }

  write(source: Uint8Array, length: number, position: number): Promise<number> {
    return fromCallback((done) => fs.write(this.fd, source, 0, length, position, done));
  }

  truncate(sizeBytes: number): Promise<void> {
    return fromCallback((done) => fs.ftruncate(this.fd, sizeBytes, done));
  }

  datasync(): Promise<void> {
    return fromCallback((done) => fs.fdatasync(this.fd, done));
  }

  datasyncSync(): void {
    fs.fdatasyncSync(this.fd);
  }

  close(): Promise<void> {
    return fromCallback((done) => fs.close(this.fd, done));
  }
}

async function openDurable(path: string): Promise<DurableWriter> {
  const fd = await fromCallback<number>((done) =>
    fs.open(path, fs.constants.O_WRONLY | fs.constants.O_DSYNC, done),
  );
  return {
    write: (sources, position) => fromCallback((done) => fs.writev(fd, sources, position, done)),
    close: () => fromCallback((done) => fs.close(fd, done)),
  };
}

function fromCallback<T = void>(start: (done: (error: Error | null, value: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => start((error, value) => (error ? reject(error) : resolve(value))));
}

function nullWhenMissing(error: unknown): null {
  if (isMissing(error)) return null;
  throw error;
}

// Creates each missing parent once and fsyncs each new directory entry. Node's `recursive` option loops
// forever if mkdir returns ENOENT although the parent exists, as it does in /proc.
async function makeDirectory(directory: string, hasParent: boolean = false): Promise<void> {
  try {
    await fsPromises.mkdir(directory, { mode: DIRECTORY_MODE });
  } catch (error) {
    if (isMissing(error) && !hasParent) {
      // Another process may have created the parent by now, for example a member that is starting
      // concurrently.
      if ((await nodeFileSystem.status(dirname(directory))) === null) await makeDirectory(dirname(directory));
      return makeDirectory(directory, true);
    }
    const status = await nodeFileSystem.status(directory);
    if (status === null && hasCode(error, "EEXIST")) throw danglingLinkError(directory);
    if (status?.isDirectory !== true) throw error;
    return;
  }
  await nodeFileSystem.syncDirectory(dirname(directory));
}

/**
 * Windows can fsync only files that are open for writing. Elsewhere, the file may be read-only for this
 * process.
 */
const SYNC_MODE: OpenMode = process.platform === "win32" ? "write" : "read";

/** Fsyncs a file that another process wrote. This is cheap if the file is already durable. */
export function syncFile(fileSystem: FileSystem, path: string): Promise<void> {
  return withFile(fileSystem, path, SYNC_MODE, (file) => file.datasync());
}

/** Opens an existing file, passes it to `use` and closes it. */
export async function withFile<T>(
  fileSystem: FileSystem,
  path: string,
  mode: OpenMode,
  use: (file: FileHandle) => Promise<T>,
): Promise<T> {
  const file = await fileSystem.open(path, mode, SEGMENT_MODE);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}

/** Lists a directory, which counts as empty if it is missing. `kind` names it in the `E_IO` error. */
export async function listOrEmpty(
  fileSystem: FileSystem,
  directory: string,
  kind: string,
): Promise<string[]> {
  try {
    return await fileSystem.list(directory);
  } catch (cause) {
    if (isMissing(cause)) return [];
    throw new WalError("E_IO", `the ${kind} directory cannot be listed`, { cause });
  }
}

/** Removes a file unless it is already gone. Any other failure is `E_IO`. */
export async function removeIfPresent(fileSystem: Pick<FileSystem, "remove">, path: string): Promise<void> {
  try {
    await fileSystem.remove(path);
  } catch (cause) {
    if (!isMissing(cause)) throw new WalError("E_IO", `${basename(path)} cannot be removed`, { cause });
  }
}

/**
 * Writes all of `bytes`. A full or failing disk may cause a short write; writing the remainder surfaces the
 * error.
 *
 * @throws The system error.
 */
export async function writeAll(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length;) {
    const rest = done === 0 ? bytes : bytes.subarray(done);
    const written = await file.write(rest, rest.length, position + done);
    if (written === 0) throw shortWrite(done, bytes.length);
    done += written;
  }
}

/** Like `writeAll`, but blocks the calling thread. */
export function writeAllSync(file: FileHandle, bytes: Uint8Array, position: number): void {
  for (let done = 0; done < bytes.length;) {
    const rest = done === 0 ? bytes : bytes.subarray(done);
    const written = file.writeSync(rest, rest.length, position + done);
    if (written === 0) throw shortWrite(done, bytes.length);
    done += written;
  }
}

function shortWrite(written: number, length: number): Error {
  return new Error(`only ${written} of ${length} bytes were written`);
}

/** Returns the error for a dangling symbolic link. */
function danglingLinkError(path: string): Error {
  const message = `ENOENT: ${path} is a symbolic link to a missing target`;
  return Object.assign(new Error(message), { code: "ENOENT", path });
}
