// Bounds the heap of decoded requests, which calls hold while they wait. A few kilobytes of operations can decode to
// megabytes, so the limit on uploads does not cover them.

import { FairShare, DECODED_REQUESTS, SPARE_HEAP_RATIOS } from "@kv/http/internal/memory";
import { etcdV3Error } from "../../errors/v3-error.ts";

/** The requests of one member. */
export class RequestBudget {
  readonly #held: FairShare;

  /** Requests may use the heap that the store leaves. */
  constructor(v3: { readonly spareHeapBytes: number }) {
    this.#held = new FairShare({
      ...DECODED_REQUESTS,
      get limit() {
        return v3.spareHeapBytes * SPARE_HEAP_RATIOS.decodedRequests;
      },
    });
  }

  /** Returns a function to call once, which releases the bytes. @throws {V3Error} If other requests leave no space. */
  hold(caller: string, sizeBytes: number): () => void {
    // A request of any size fits while there is space at all.
    if (!this.#held.allows(caller, Math.min(sizeBytes, DECODED_REQUESTS.share + 1)))
      throw etcdV3Error("too-many-requests");
    this.#held.add(caller, sizeBytes);
    return () => this.#held.add(caller, -sizeBytes);
  }
}
