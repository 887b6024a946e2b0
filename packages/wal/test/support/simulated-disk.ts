// An in-memory file system that can inject errors and short writes, and lose unsynced data in a crash. A
// failed fsync behaves as on Linux: the data stays readable, but no later fsync writes it.

import * as path from "node:path";
import type { FileHandle, FileStatus, FileSystem, OpenMode } from "../../src/file-system.ts";

/** The operations that support fault injection. */
export type DiskOperation =
  | "open"
  | "read"
  | "write"
  | "truncate"
  | "datasync"
  | "datasyncSync"
  | "rename"
  | "remove"
  | "list"
  | "syncDirectory"
  | "makeDirectory";

/** A file's cached content and its durable content. */
export interface StoredFile {
  bytes: Buffer;
  durable: Buffer;
  /** The offset from which the next fsync writes. Earlier pages count as clean. */
  changedFrom: number;
  /** The writes since the last fsync, oldest first. */
  unsynced: { readonly position: number; readonly bytes: Buffer }[];
}

/** Controls how much unsynced data survives a crash. */
export interface CrashOptions {
  /** The fraction of each file's unsynced tail that survives, from 0 to 1. */
  readonly keptShare: number;
  /** Whether the file size survives, with zeros in the lost sectors. */
  readonly isSizeKept: boolean;
  /** Whether unsynced directory entries survive. */
  readonly areNamesKept: boolean;
  /**
   * Decides for each sector of an unsynced write whether it has reached the disk. A sector that lacks one write also
   * lacks the later ones. It applies to the sectors that the file already had at its last fsync.
   */
  readonly keepsSector?: () => boolean;
  /** Makes `keepsSector` apply to appended sectors too. */
  readonly areAppendsReordered?: boolean;
}

const SECTOR_BYTES = 512;

export class SimulatedDisk implements FileSystem {
  readonly files: Map<string, StoredFile> = new Map<string, StoredFile>();
  #durableNames = new Map<string, StoredFile>();
  /** The directory entries that have not been fsynced. */
  #changedNames = new Set<string>();
  readonly #directories = new Set<string>();
  /** Called before each operation. Throw to make the operation fail. */
  beforeOperation: (operation: DiskOperation, file: string) => void = () => {};
  /** Returns how many of the requested bytes a write accepts. */
  acceptedBytes: (length: number) => number = (length) => length;
  /** The requested length of each write. */
  readonly writes: number[] = [];
  datasyncCount = 0;
  /** The number of writes that blocked the calling thread. */
  blockingWriteCount = 0;

  /** Makes only the `nth` later call of an operation fail. */
  failOnce(broken: DiskOperation, nth = 1): void {
    let count = 0;
    this.beforeOperation = (operation, file) => {
      if (operation === broken && ++count === nth) throw systemError("EIO", file);
    };
  }

  /** Returns the state of the disk after a power loss. */
  crash(options: CrashOptions): SimulatedDisk {
    const after = new SimulatedDisk();
    for (const directory of this.#directories) after.#directories.add(directory);
    for (const [name, file] of options.areNamesKept ? this.files : this.#durableNames) {
      const bytes = remains(file, options);
      loseSectors(bytes, file, options);
      const found = { bytes, durable: bytes, changedFrom: Infinity, unsynced: [] };
      after.files.set(name, found);
      after.#durableNames.set(name, found);
    }
    return after;
  }

  /** Returns a file's current content. */
  content(file: string): Buffer {
    return this.#file(file).bytes;
  }

  /** Durably replaces a file's content. */
  overwrite(file: string, bytes: Uint8Array): void {
    const stored = {
      bytes: Buffer.from(bytes),
      durable: Buffer.from(bytes),
      changedFrom: Infinity,
      unsynced: [],
    };
    this.#directories.add(path.dirname(file));
    this.files.set(file, stored);
    this.#durableNames.set(file, stored);
  }

  async list(directory: string): Promise<string[]> {
    this.beforeOperation("list", directory);
    if (!this.#directories.has(directory)) throw systemError("ENOENT", directory);
    const names = [...this.files.keys()].filter((name) => path.dirname(name) === directory);
    const below = [...this.#directories].filter(
      (name) => name !== directory && path.dirname(name) === directory,
    );
    return [...names, ...below].map((name) => path.basename(name));
  }

  async status(name: string): Promise<FileStatus | null> {
    const file = this.files.get(name);
    const isDirectory = this.#directories.has(name);
    if (file === undefined && !isDirectory) return null;
    const linkCount = [...this.files.values()].filter((one) => one === file).length;
    return { isDirectory, sizeBytes: file?.bytes.length ?? 0, deviceId: 0n, inode: 0n, linkCount };
  }

  async makeDirectory(directory: string): Promise<void> {
    this.beforeOperation("makeDirectory", directory);
    for (let name = directory; !this.#directories.has(name); name = path.dirname(name)) {
      this.#directories.add(name);
      if (name === path.dirname(name)) break;
    }
  }

  async open(name: string, mode: OpenMode): Promise<FileHandle> {
    this.beforeOperation("open", name);
    if (mode === "create") {
      if (!this.#directories.has(path.dirname(name))) throw systemError("ENOENT", name);
      const existing = this.files.get(name);
      if (existing === undefined) {
        this.files.set(name, {
          bytes: Buffer.alloc(0),
          durable: Buffer.alloc(0),
          changedFrom: 0,
          unsynced: [],
        });
        this.#changedNames.add(name);
      } else {
        existing.bytes = Buffer.alloc(0);
        existing.changedFrom = 0;
      }
    }
    return this.#handle(name, this.#file(name));
  }

  async rename(from: string, to: string): Promise<void> {
    this.beforeOperation("rename", from);
    this.files.set(to, this.#file(from));
    this.files.delete(from);
    this.#changedNames.add(from).add(to);
  }

  async remove(name: string): Promise<void> {
    this.beforeOperation("remove", name);
    this.#file(name);
    this.files.delete(name);
    this.#changedNames.add(name);
  }

  async syncDirectory(directory: string): Promise<void> {
    const changed = [...this.#changedNames].filter((name) => path.dirname(name) === directory);
    for (const name of changed) this.#changedNames.delete(name);
    this.beforeOperation("syncDirectory", directory);
    for (const name of changed) {
      const file = this.files.get(name);
      if (file === undefined) this.#durableNames.delete(name);
      else this.#durableNames.set(name, file);
    }
  }

  #file(name: string): StoredFile {
    const file = this.files.get(name);
    if (file === undefined) throw systemError("ENOENT", name);
    return file;
  }

  #handle(name: string, file: StoredFile): FileHandle {
    const writeSync = (source: Uint8Array, length: number, position: number): number => {
      this.beforeOperation("write", name);
      this.writes.push(length);
      let accepted = this.acceptedBytes(length);
      // A short write inside the file ends with a whole sector.
      if (accepted < length && position + accepted < file.bytes.length)
        accepted = Math.min(
          length,
          Math.ceil((position + accepted) / SECTOR_BYTES) * SECTOR_BYTES - position,
        );
      const grown = Buffer.alloc(Math.max(file.bytes.length, position + accepted));
      file.bytes.copy(grown);
      grown.set(source.subarray(0, accepted), position);
      file.bytes = grown;
      file.changedFrom = Math.min(file.changedFrom, position);
      file.unsynced.push({ position, bytes: Buffer.from(source.subarray(0, accepted)) });
      return accepted;
    };
    const sync = (operation: "datasync" | "datasyncSync"): void => {
      const from = Math.min(file.changedFrom, file.bytes.length);
      file.changedFrom = Infinity;
      this.beforeOperation(operation, name);
      this.datasyncCount++;
      file.unsynced = [];
      const written = Buffer.concat([file.durable], from);
      file.durable = Buffer.concat([written, file.bytes.subarray(from)]);
    };
    // As with O_DSYNC, only the written range becomes durable. Faults see a "write" and then a "datasync".
    const writeDurably = async (sources: readonly Uint8Array[], start: number): Promise<number> => {
      const source = Buffer.concat(sources);
      const end = start + writeSync(source, source.length, start);
      const others = file.unsynced.filter(
        ({ position, bytes }) => position < start || position + bytes.length > end,
      );
      const before = file.durable;
      sync("datasync");
      if (others.length === 0) return end - start;
      file.durable = Buffer.concat([before], Math.max(before.length, end));
      file.bytes.copy(file.durable, start, start, end);
      file.unsynced = others;
      file.changedFrom = Math.min(...others.map(({ position }) => position));
      return end - start;
    };
    return {
      openDurable: async () => ({ write: writeDurably, close: async () => {} }),
      read: async (target, position) => {
        this.beforeOperation("read", name);
        return file.bytes.copy(target, 0, position);
      },
      writeSync: (source, length, position) => {
        this.blockingWriteCount++;
        return writeSync(source, length, position);
      },
      write: async (source, length, position) => writeSync(source, length, position),
      truncate: async (sizeBytes) => {
        this.beforeOperation("truncate", name);
        file.bytes = Buffer.concat([file.bytes], sizeBytes);
        file.changedFrom = Math.min(file.changedFrom, sizeBytes);
      },
      datasync: async () => sync("datasync"),
      datasyncSync: () => sync("datasyncSync"),
      close: async () => {},
    };
  }
}

function remains(file: StoredFile, options: CrashOptions): Buffer {
  const { bytes, durable } = file;
  if (bytes.length <= durable.length) return Buffer.from(options.keptShare < 0.5 ? durable : bytes);
  const keptBytes = durable.length + Math.floor((bytes.length - durable.length) * options.keptShare);
  if (!options.isSizeKept) return Buffer.from(bytes.subarray(0, keptBytes));
  const found = Buffer.from(bytes);
  const boundary = Math.ceil(keptBytes / SECTOR_BYTES) * SECTOR_BYTES;
  // Keep a final sector that holds a single byte. Losing it would make the WAL count as corrupt (see
  // repair.ts).
  return boundary < found.length - 1 ? found.fill(0, boundary) : found;
}

/** Rebuilds the sectors of `found` from the durable content and the unsynced writes that `keepsSector` selects. */
function loseSectors(found: Buffer, { durable, unsynced }: StoredFile, options: CrashOptions): void {
  const { keepsSector, areAppendsReordered = false } = options;
  if (keepsSector === undefined) return;
  const existingBytes = durable.length - (durable.length % SECTOR_BYTES);
  const limit = areAppendsReordered ? found.length : Math.min(found.length, existingBytes);
  found.fill(0, 0, limit);
  durable.copy(found, 0, 0, limit);
  const lost = new Set<number>();
  for (const { position, bytes } of unsynced) {
    const end = Math.min(position + bytes.length, limit);
    for (let sector = position - (position % SECTOR_BYTES); sector < end; sector += SECTOR_BYTES) {
      if (lost.has(sector) || !keepsSector()) lost.add(sector);
      else if (position < end) {
        const start = Math.max(sector, position);
        bytes.copy(found, start, start - position, Math.min(sector + SECTOR_BYTES, end) - position);
      }
    }
  }
}

/** Creates an error like those of node:fs. */
export function systemError(code: string, name: string): Error {
  return Object.assign(new Error(`${code}: ${name}`), { code });
}
