// Bounds the memory of large request bodies that are being read, parsed or proposed. The memory budget sees a write
// only after its body has been read, so without this limit concurrent uploads alone could cause an OOM.

import { budgetBytes } from "./allocation.ts";
import { GcPacer } from "./gc-pacer.ts";
import { processLimits } from "./process-limits.ts";

/** Small, because a request holds about five copies of its body, from socket chunks to the raft entry. */
const BUDGET_RATIO = 1 / 10;

/** A FIFO semaphore of bytes. A request larger than the capacity runs alone. */
export class UploadBudget {
  readonly #capacityBytes: number;
  readonly #pacer: Pick<GcPacer, "allocated">;
  readonly #waiting = new Set<{ readonly sizeBytes: number; readonly admit: () => void }>();
  #usedBytes = 0;

  /** `pacer` is told about finished uploads, because a rejected one leaves garbage without applying an entry. */
  constructor(capacityBytes: number, pacer: Pick<GcPacer, "allocated">) {
    this.#capacityBytes = capacityBytes;
    this.#pacer = pacer;
  }

  /** Resolves when `sizeBytes` are reserved. The caller must `release` them. */
  reserve(sizeBytes: number): Promise<void> {
    return new Promise((admit) => {
      this.#waiting.add({ sizeBytes, admit });
      this.#admitWaiting();
    });
  }

  release(sizeBytes: number): void {
    this.#usedBytes -= sizeBytes;
    this.#pacer.allocated(sizeBytes);
    this.#admitWaiting();
  }

  #admitWaiting(): void {
    for (const next of this.#waiting) {
      if (this.#usedBytes > 0 && this.#usedBytes + next.sizeBytes > this.#capacityBytes) return;
      this.#waiting.delete(next);
      this.#usedBytes += next.sizeBytes;
      next.admit();
    }
  }
}

/** The budget of this process, which all its listeners and members share. */
export const uploadBudget: UploadBudget = new UploadBudget(
  budgetBytes(processLimits(), "clustered") * BUDGET_RATIO,
  new GcPacer(processLimits().residentBytes),
);
