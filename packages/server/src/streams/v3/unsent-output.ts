// Accounts for the output of v3 watch calls that their clients have not read yet. What several calls send counts once,
// and each call takes less at a time if many calls wait.

/** The most that a call reads and sends in one step. Output of the `crowded` size is part of a stream's fixed cost. */
export const STEP_BYTES = { usual: 65_536, crowded: 4_096 } as const;

/** Steps shrink while the chunks that wait for clients exceed this fraction of the reader budget. */
const CROWDED_RATIO = 1 / 8;

/** An event or a response, and the number of calls that are sending it. */
export interface Shared {
  readonly id: string;
  readonly sizeBytes: number;
  /** The encoding of an event. A response has none, because it is encoded one event at a time. */
  readonly bytes: Uint8Array | null;
  senderCount: number;
}

/** The unsent output of one hub. */
export class UnsentOutput {
  /** The size of the chunks that calls have passed to their transports, until each asks for the next. */
  chunkBytes = 0;
  readonly #budget: { readonly readerLimitBytes: number };
  readonly #shared = new Map<string, Shared>();

  constructor(budget: { readonly readerLimitBytes: number }) {
    this.#budget = budget;
  }

  get stepBytes(): number {
    const { readerLimitBytes } = this.#budget;
    return readerLimitBytes > 0 && this.chunkBytes > readerLimitBytes * CROWDED_RATIO
      ? STEP_BYTES.crowded
      : STEP_BYTES.usual;
  }

  /** Returns the encoding of an event if a call is still sending it. */
  find(id: string): Uint8Array | undefined {
    return this.#shared.get(id)?.bytes ?? undefined;
  }

  /** Adds a sender to an event's bytes, or to a response of the given size. Call `release` once with the result. */
  hold(id: string, content: Uint8Array | number): Shared {
    const bytes = typeof content === "number" ? null : content;
    let shared = this.#shared.get(id);
    if (shared?.bytes !== bytes) {
      shared = { id, sizeBytes: bytes?.length ?? Number(content), bytes, senderCount: 0 };
      this.#shared.set(id, shared);
    }
    shared.senderCount++;
    return shared;
  }

  release(shared: Shared | null): void {
    if (shared !== null && --shared.senderCount === 0 && this.#shared.get(shared.id) === shared)
      this.#shared.delete(shared.id);
  }

  /** Forgets the IDs, because the change log may reuse their revisions. The senders keep their shares. */
  reset(): void {
    this.#shared.clear();
  }
}

/** Returns the bytes that count for one of the senders. */
export function shareOf(shared: Shared | null): number {
  return shared === null ? 0 : shared.sizeBytes / shared.senderCount;
}
