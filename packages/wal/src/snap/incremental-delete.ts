// Deletes large snapshots incrementally. A file system mounted with `discard` blocks fsyncs while it frees
// blocks. Deleting 200 MB stalls the WAL for 100 to 200 ms, whereas a few MiB are not noticeable.

import { setTimeout as delay } from "node:timers/promises";
import { withFile } from "../file-system.ts";
import type { FileSystem } from "../file-system.ts";
import { UNFINISHED_SUFFIX } from "../segment.ts";
import { isBeingRead } from "./state-reader.ts";

const STEP_BYTES = 4 * 1024 * 1024;
const STEP_INTERVAL_MS = 20;

/** Deletes a file by truncating it in throttled steps. */
export class IncrementalDeleter {
  readonly #fileSystem: FileSystem;
  #isUnthrottled = false;

  constructor(fileSystem: FileSystem) {
    this.#fileSystem = fileSystem;
  }

  /** Makes current and future deletions run at full speed. */
  stopThrottling(): void {
    this.#isUnthrottled = true;
  }

  /** Deletes a file. Rejects with the same errors as `FileSystem.remove`. */
  async remove(file: string): Promise<void> {
    const status = await this.#fileSystem.status(file);
    if (this.#isUnthrottled || (status?.sizeBytes ?? 0) <= STEP_BYTES) return this.#fileSystem.remove(file);
    // Rename first so that readers never see a partial snapshot. Startup removes the file if we crash.
    const remains = file + UNFINISHED_SUFFIX;
    try {
      await this.#fileSystem.rename(file, remains);
    } catch {
      return this.#fileSystem.remove(file); // the rename can fail on a full disk
    }
    // Remove the file even if truncating it fails.
    if (!isBeingRead(file)) await this.#shorten(remains).catch(() => undefined);
    await this.#fileSystem.remove(remains);
  }

  async #shorten(file: string): Promise<void> {
    const status = await this.#fileSystem.status(file);
    // Do not truncate a file with other hard links, which may belong to a backup.
    if (status?.linkCount !== 1) return;
    await withFile(this.#fileSystem, file, "write", async (handle) => {
      for (let size = status.sizeBytes - STEP_BYTES; size > 0 && !this.#isUnthrottled; size -= STEP_BYTES) {
        await handle.truncate(size);
        await delay(STEP_INTERVAL_MS);
      }
    });
  }
}
