// Detects two processes that run as the same member. A process started from a copy of a data directory has
// the same member ID, and possibly the same name and URLs. Both then vote and acknowledge entries as one
// member but write to different disks, which breaks raft's safety.

/**
 * The header, in lower case, that carries a random ID chosen at each process start. etcd does not send it.
 */
export const PROCESS_HEADER = "x-kv-process";

/** How many previous process IDs to remember. */
const PREVIOUS_MAX = 8;

/**
 * How often earlier IDs must reappear in a row. After a restart, one request from the old process may be read
 * late, whereas two live processes keep alternating.
 */
const RETURNS_MIN = 2;

/** Tracks the processes that have dialled as one member. */
export class DuplicateMemberDetector {
  readonly #previous = new Set<string>();
  #current = "";
  #currentAddress = "";
  #returnCount = 0;

  /**
   * Records a stream request. Returns the address of another live process with the same member ID, or null.
   */
  observe(name: string, address: string): string | null {
    if (name === this.#current || name === "") return null;
    const otherAddress = this.#currentAddress;
    this.#previous.add(this.#current);
    for (const oldest of this.#previous) {
      if (this.#previous.size <= PREVIOUS_MAX) break;
      this.#previous.delete(oldest);
    }
    if (this.#previous.delete(name)) this.#returnCount++;
    else this.#returnCount = 0;
    this.#current = name;
    this.#currentAddress = address;
    return this.#returnCount >= RETURNS_MIN ? otherAddress : null;
  }
}
