// Adds keepalive lines to a stream that may be idle for hours. Proxies withhold the headers until body data
// arrives and close idle connections. The lines also show the client that the server is alive.

type Chunk = string | Uint8Array;
type Line = IteratorResult<Chunk, undefined>;

const BLANK: Line = { done: false, value: "\n" };
const END: Line = { done: true, value: undefined };
/** Keepalive interval. Load balancers time out after 30 to 60 s. */
const PULSE_MS = 15_000;

/** Wraps a body of lines, and sends a blank line first and after each idle interval. */
export class KeepaliveBody implements AsyncIterableIterator<Chunk, undefined> {
  readonly #lines: AsyncIterator<Chunk, undefined>;
  #hasBegun = false;
  #isReading = false;
  /** A result that arrived after a blank line was returned in its place. */
  #early: (() => Promise<Line>) | null = null;
  #deliver: ((outcome: () => Promise<Line>) => void) | null = null;

  constructor(lines: AsyncIterable<Chunk>) {
    this.#lines = lines[Symbol.asyncIterator]();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Returns the next line. Calls must not overlap. */
  next(): Promise<Line> {
    const early = this.#early;
    this.#early = null;
    if (early !== null) return early();
    if (!this.#hasBegun) {
      this.#hasBegun = true;
      return Promise.resolve(BLANK);
    }
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#deliver?.(() => Promise.resolve(BLANK)), PULSE_MS);
      this.#deliver = (outcome): void => {
        clearTimeout(timer);
        this.#deliver = null;
        resolve(outcome());
      };
      if (!this.#isReading) this.#read();
    });
  }

  async return(): Promise<Line> {
    await this.#lines.return?.();
    return END;
  }

  #read(): void {
    this.#isReading = true;
    const take = (outcome: () => Promise<Line>): void => {
      this.#isReading = false;
      if (this.#deliver === null) this.#early = outcome;
      else this.#deliver(outcome);
    };
    this.#lines.next().then(
      (line) => take(() => Promise.resolve(line)),
      (error: unknown) => take(() => Promise.reject(error)),
    );
  }
}
