// Reads the segments and snapshots of an open storage in chunks. No file stays open between two reads, so a slow
// reader holds neither a descriptor nor the space of a purged file.

import { join } from "node:path";
import { WalError } from "./errors.ts";
import { withFile, type FileSystem } from "./file-system.ts";

/**
 * A WAL segment or a snapshot, as it was when it was listed.
 *
 * @internal
 */
export class StoredFile {
  readonly name: string;
  /** The raft index in the name. */
  readonly index: number;
  readonly sizeBytes: number;
  readonly #directory: string;
  readonly #fileSystem: FileSystem;

  private constructor(fileSystem: FileSystem, directory: string, name: string, sizeBytes: number) {
    this.name = name;
    this.index = Number.parseInt(name.slice(name.indexOf("-") + 1), 16);
    this.sizeBytes = sizeBytes;
    this.#directory = directory;
    this.#fileSystem = fileSystem;
  }

  /** Returns those of the named files that still exist. `sizes` replaces the size of a file that is being written. */
  static async list(
    fileSystem: FileSystem,
    directory: string,
    names: readonly string[],
    sizes: Readonly<Record<string, number>> = {},
  ): Promise<StoredFile[]> {
    const files: StoredFile[] = [];
    for (const name of names) {
      const status = await fileSystem.status(join(directory, name));
      if (status !== null)
        files.push(new StoredFile(fileSystem, directory, name, sizes[name] ?? status.sizeBytes));
    }
    return files;
  }

  /**
   * Reads `maxBytes`, or fewer at the end of the file.
   *
   * @throws {WalError} `E_IO` if the file has been purged or truncated.
   */
  async read(offset: number, maxBytes: number): Promise<Uint8Array> {
    const chunk = Buffer.allocUnsafeSlow(Math.min(maxBytes, this.sizeBytes - offset));
    try {
      const path = join(this.#directory, this.name);
      const count = await withFile(this.#fileSystem, path, "read", (file) => file.read(chunk, offset));
      if (count < chunk.length) throw new Error("it is too short");
      return chunk;
    } catch (cause) {
      throw new WalError("E_IO", `${this.name} cannot be read`, { cause });
    }
  }
}
