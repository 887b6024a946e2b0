// Numbers a client's writes, so that the cluster recognizes their repeats. See docs/reference/write-ids.md.

/** A session ends at this distance from its oldest pending write, because the cluster keeps every outcome since that one. */
const PENDING_SPAN_MAX = 4_096;

/** The size of a session ID, which every write carries to every member's disk. Its text has 16 characters. */
const ID_BYTES = 12;

/** One sequence of numbers. */
export class WriteSession {
  /** It ignores the client's `random` option, because two clients with one ID would get each other's outcomes. */
  readonly id: string = crypto.getRandomValues(new Uint8Array(ID_BYTES)).toBase64({ alphabet: "base64url" });
  /** Set if the cluster has taken a new write for one of another user or process. */
  isContested = false;
  #next = 1;
  /** Invariant: the lowest number in `#pending`, or `#next` if that is empty. */
  #firstPending = 1;
  readonly #pending = new Set<number>();
  /** The highest number whose call has ended without an outcome, while `#firstPending` has not passed it. */
  #abandoned: { number: number; readonly passed: PromiseWithResolvers<void> } | null = null;

  /** The lowest number whose call has not ended. The cluster drops a late copy of any lower one. */
  get firstPending(): number {
    return this.#firstPending;
  }

  /** Whether further writes need another session. */
  get isSpent(): boolean {
    return this.isContested || this.#next - this.#firstPending >= PENDING_SPAN_MAX;
  }

  /**
   * Resolves when `firstPending` has passed the abandoned writes, or is null if it has. Until then the cluster would apply
   * their late copies, so a new write must wait for the older calls, or such a copy could overwrite it.
   */
  get fence(): Promise<void> | null {
    return this.#abandoned?.passed.promise ?? null;
  }

  /** Returns the number of a new write. */
  begin(): number {
    this.#pending.add(this.#next);
    return this.#next++;
  }

  /** Call it when a write's call has ended. `isAbandoned` means that a copy of the write may still be applied. */
  end(number: number, isAbandoned: boolean): void {
    this.#pending.delete(number);
    while (this.#firstPending < this.#next && !this.#pending.has(this.#firstPending)) this.#firstPending++;
    if (isAbandoned) {
      this.#abandoned ??= { number, passed: Promise.withResolvers() };
      this.#abandoned.number = Math.max(this.#abandoned.number, number);
    }
    if (this.#abandoned === null || this.#abandoned.number >= this.#firstPending) return;
    this.#abandoned.passed.resolve();
    this.#abandoned = null;
  }
}
