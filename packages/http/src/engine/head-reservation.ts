// Bounds the memory of large request heads. A request keeps its head until the response ends, so without this limit
// a few hundred watches with long URLs or headers could cause an OOM.

import { headBacklog } from "../memory/upload-budget.ts";
import { FREE_HEAD_BYTES } from "./limits.ts";

/** The share of one large head in the backlog. It counts for an address, because the user is not yet known. */
export class HeadReservation {
  readonly #address: string;
  #heldBytes = 0;

  constructor(address: string = "") {
    this.#address = address;
  }

  /** Covers a head that has reached `sizeBytes`. Returns false if the request must be rejected. */
  growTo(sizeBytes: number): boolean {
    const addedBytes = sizeBytes - FREE_HEAD_BYTES - this.#heldBytes;
    if (addedBytes <= 0) return true;
    if (!headBacklog.allows(this.#address, addedBytes)) return false;
    headBacklog.add(this.#address, addedBytes);
    this.#heldBytes += addedBytes;
    return true;
  }

  /** Releases all bytes. It is idempotent. */
  release(): void {
    headBacklog.add(this.#address, -this.#heldBytes);
    this.#heldBytes = 0;
  }
}
