// Removes large snapshots step by step. Many file systems tell their disk at once what has become free (`discard`), and
// nothing is synced meanwhile: for a file of 200 MB the log stands still for 100 to 200 ms, for a few MiB not noticeably.

import { SNAPSHOT_MODE } from "../file-system.ts";
import type { FileSystem } from "../file-system.ts";
import { UNFINISHED_SUFFIX } from "../segment.ts";
import { isBeingRead } from "./state-reader.ts";

const STEP_BYTES = 4 * 1024 * 1024;
const STEP_INTERVAL_MS = 20;

/** Removes files over seconds, or at once when nobody can wait any longer. */
export class SlowRemoval {
  readonly #fileSystem: FileSystem;
  #isHurried = false;

  constructor(fileSystem: FileSystem) {
    this.#fileSystem = fileSystem;
  }

  /** From now on everything is removed at once, also what is being removed. */
  hurry(): void {
    this.#isHurried = true;
  }

  /** Rejects as `FileSystem.remove` does. */
  async remove(file: string): Promise<void> {
    const status = await this.#fileSystem.status(file);
    if (this.#isHurried || (status?.sizeBytes ?? 0) <= STEP_BYTES) return this.#fileSystem.remove(file);
    // Under its own name nobody may find a part of it; a start removes what a crash leaves of this one.
    const remains = file + UNFINISHED_SUFFIX;
    try {
      await this.#fileSystem.rename(file, remains);
    } catch {
      return this.#fileSystem.remove(file); // a full disk may have no room for a longer name
    }
    // What makes it impossible to shorten a file does not keep it from being removed.
    if (!isBeingRead(file)) await this.#shorten(remains).catch(() => undefined);
    await this.#fileSystem.remove(remains);
  }

  async #shorten(file: string): Promise<void> {
    const status = await this.#fileSystem.status(file);
    // A backup may be made of links to the same content.
    if (status?.linkCount !== 1) return;
    const handle = await this.#fileSystem.open(file, "write", SNAPSHOT_MODE);
    try {
      for (let size = status.sizeBytes - STEP_BYTES; size > 0 && !this.#isHurried; size -= STEP_BYTES) {
        await handle.truncate(size);
        await delay(STEP_INTERVAL_MS);
      }
    } finally {
      await handle.close();
    }
  }
}

function delay(ms: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}
