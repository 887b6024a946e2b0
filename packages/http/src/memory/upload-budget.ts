// Bounds the memory of large request bodies that are being read, parsed or proposed. The memory budget sees a write
// only after its body has been read, so without this limit concurrent uploads alone could cause an OOM.

import { systemClock, type Clock } from "@kv/rafthttp";
import { assert } from "@kv/shared/assert";
import { ChurnMap } from "../runtime/churn-map.ts";
import { processPools, UPLOAD_FAIR_RATIOS } from "./allocation.ts";
import { GcPacer } from "./gc-pacer.ts";
import { processLimits } from "./process-limits.ts";
import { FairShare } from "./fair-share.ts";

const POOLS = processPools(processLimits());

/** The minimum throughput of the upload that has the overdraft, while other uploads wait for the budget. */
const MIN_PROGRESS = { sizeBytes: 1024 * 1024, intervalMs: 5_000 };

/** An upload, as the budget sees it. */
export interface Uploader {
  /** The `clientIdentity` of the request. Callers get the overdraft in round-robin order. */
  readonly caller: string;
  /** Fails the upload unless its body is complete. */
  evict(): void;
}

/**
 * Counts the bytes that uploads have received, so a slow client holds only what it has sent. Partial bodies could
 * fill the capacity and deadlock, so one upload at a time, the overdraft, continues outside of it.
 */
export class UploadBudget {
  /** Invariant: it is the sum of `#heldBytes` without the overdraft, and is within its limits. */
  readonly #used: FairShare;
  readonly #pacer: Pick<GcPacer, "allocated">;
  readonly #clock: Pick<Clock, "after">;
  readonly #heldBytes = new ChurnMap<Uploader, number>();
  /** In the order in which they get the overdraft. Invariant: none of them would fit into `#used`. */
  readonly #waiting = new Map<Uploader, { readonly sizeBytes: number; readonly grant: () => void }>();
  /** Invariant: while an upload waits, another upload has the overdraft. So one upload can always complete. */
  #overdraft: Uploader | null = null;
  #cancelProgressCheck: (() => void) | null = null;

  /** `pacer` is told about finished uploads, because a rejected one leaves garbage without applying an entry. */
  constructor(
    capacityBytes: number,
    pacer: Pick<GcPacer, "allocated">,
    clock: Pick<Clock, "after"> = systemClock,
  ) {
    this.#used = new FairShare({
      limit: capacityBytes,
      reserve: capacityBytes * UPLOAD_FAIR_RATIOS.reserve,
      share: capacityBytes * UPLOAD_FAIR_RATIOS.share,
    });
    this.#pacer = pacer;
    this.#clock = clock;
  }

  /** Reserves `sizeBytes` more. Returns a promise if the upload must wait for them, otherwise null. */
  reserve(upload: Uploader, sizeBytes: number): Promise<void> | null {
    if (this.#tryReserve(upload, sizeBytes)) return null;
    return new Promise((grant) => void this.#waiting.set(upload, { sizeBytes, grant }));
  }

  /** Releases all bytes of an upload that is not waiting. */
  release(upload: Uploader): void {
    if (upload === this.#overdraft) {
      this.#overdraft = null;
      this.#cancelProgressCheck?.();
      this.#passOverdraft(upload.caller);
    } else this.#used.add(upload.caller, -this.#bytesOf(upload));
    this.#pacer.allocated(this.#bytesOf(upload));
    this.#heldBytes.delete(upload);
    for (const [next, { sizeBytes, grant }] of this.#waiting) {
      if (!this.#tryReserve(next, sizeBytes)) continue; // a later caller may still fit in the reserve
      this.#waiting.delete(next);
      grant();
    }
  }

  /** Throws if an invariant of the fields is violated. For tests. */
  checkInvariants(): void {
    const counted = [...this.#heldBytes].filter(([upload]) => upload !== this.#overdraft);
    this.#used.checkInvariants(
      "the uploads' bytes",
      counted.map(([{ caller }, sizeBytes]) => [caller, sizeBytes]),
    );
    assert(this.#used.isWithinLimits, "only the overdraft exceeds the uploads' capacity");
    for (const [upload, { sizeBytes }] of this.#waiting) {
      assert(this.#overdraft !== null, "an upload waits only while the overdraft is taken");
      assert(upload !== this.#overdraft, "the upload with the overdraft does not wait");
      assert(!this.#used.allows(upload.caller, sizeBytes), "an upload that fits does not wait");
    }
  }

  #tryReserve(upload: Uploader, sizeBytes: number): boolean {
    if (upload !== this.#overdraft) {
      if (this.#used.allows(upload.caller, sizeBytes)) this.#used.add(upload.caller, sizeBytes);
      else if (this.#overdraft === null) this.#grantOverdraft(upload);
      else return false;
    }
    this.#heldBytes.set(upload, this.#bytesOf(upload) + sizeBytes);
    return true;
  }

  /** Moves the previous caller's uploads to the end of the queue, and grants the overdraft to the first upload. */
  #passOverdraft(previousCaller: string): void {
    const requeued = [...this.#waiting].filter(([{ caller }]) => caller === previousCaller);
    for (const [upload, waiter] of requeued) {
      this.#waiting.delete(upload);
      this.#waiting.set(upload, waiter);
    }
    const [next] = this.#waiting.keys();
    if (next !== undefined) this.#grantOverdraft(next);
  }

  #grantOverdraft(upload: Uploader): void {
    this.#overdraft = upload;
    this.#used.add(upload.caller, -this.#bytesOf(upload));
    this.#watchProgress(upload);
  }

  #watchProgress(upload: Uploader): void {
    const expectedBytes = this.#bytesOf(upload) + MIN_PROGRESS.sizeBytes;
    this.#cancelProgressCheck = this.#clock.after(MIN_PROGRESS.intervalMs, () => {
      if (this.#waiting.size > 0 && this.#bytesOf(upload) < expectedBytes) upload.evict();
      else this.#watchProgress(upload);
    });
  }

  #bytesOf(upload: Uploader): number {
    return this.#heldBytes.get(upload) ?? 0;
  }
}

/** The budget of this process, which all its listeners and members share. */
export const uploadBudget: UploadBudget = new UploadBudget(
  POOLS.uploads.limit,
  new GcPacer(processLimits().residentBytes),
);

/**
 * Counts the first bytes of each body, which the HTTP server reads before it can pause the connection. Waiting would not
 * free these bytes, so a body that does not fit is rejected.
 */
export const uploadBacklog: FairShare = new FairShare(POOLS.backlog);

/** Counts large request heads. It is separate, because watches hold theirs indefinitely and must not block uploads. */
export const headBacklog: FairShare = new FairShare(POOLS.backlog);
