// Small JSON files in the member directory, which carry the progress of a first start across crashes.

import { dirname, join } from "node:path";
import type { DataDirPaths, FileSystem } from "@kv/wal";
import type { z } from "zod";
import { parseJsonObject } from "../cluster/member.ts";
import { StartError } from "../errors/fatal-errors.ts";

/** A data directory, and the file system that it is on. */
export interface DataDir {
  readonly paths: DataDirPaths;
  readonly fileSystem: FileSystem;
}

/** Changes are atomic and durable. Every method throws a {@link StartError} if the disk fails. */
export class StateFile<T> {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #path: string;
  readonly #schema: z.ZodType<T>;

  constructor({ fileSystem, paths }: DataDir, name: string, schema: z.ZodType<T>) {
    this.#fileSystem = fileSystem;
    this.#directory = paths.member;
    this.#path = join(paths.member, name);
    this.#schema = schema;
  }

  /** Returns null if the file does not exist. */
  read(): Promise<T | null> {
    return this.#access(async () => {
      const status = await this.#fileSystem.status(this.#path);
      if (status === null) return null;
      const bytes = Buffer.alloc(status.sizeBytes);
      const file = await this.#fileSystem.open(this.#path, "read", 0o600);
      try {
        await file.read(bytes, 0);
      } finally {
        await file.close();
      }
      return this.#schema.parse(parseJsonObject(bytes.toString()));
    });
  }

  write(value: T): Promise<void> {
    return this.#access(async () => {
      const bytes = Buffer.from(JSON.stringify(value));
      const unfinished = `${this.#path}.tmp`;
      await this.#fileSystem.makeDirectory(this.#directory);
      const file = await this.#fileSystem.open(unfinished, "create", 0o600);
      try {
        for (let offset = 0; offset < bytes.length;)
          offset += await file.write(bytes.subarray(offset), bytes.length - offset, offset);
        await file.datasync();
      } finally {
        await file.close();
      }
      await this.#fileSystem.rename(unfinished, this.#path);
      await this.#fileSystem.syncDirectory(this.#directory);
    });
  }

  remove(): Promise<void> {
    return this.#access(() => removeDurably(this.#fileSystem, this.#path));
  }

  #access<R>(operation: () => Promise<R>): Promise<R> {
    return operation().catch((cause: unknown) => {
      const fields = { code: "data-dir-inaccessible", path: this.#path };
      throw new StartError("E_DATA_DIR", "cannot access data directory", { cause, fields });
    });
  }
}

/** Removes a file if it exists. @throws The system error. */
export async function removeDurably(fileSystem: FileSystem, path: string): Promise<void> {
  if ((await fileSystem.status(path)) !== null) await fileSystem.remove(path);
  // An earlier process may have been killed between the two steps.
  await fileSystem.syncDirectory(dirname(path));
}
