// Keeps a body moving on which nothing may happen for hours. Proxies hold back the head of an answer until something
// of its body comes, and cut connections that are silent; and whoever reads knows that the server is there.

type Piece = string | Uint8Array;
type Line = IteratorResult<Piece, undefined>;

const BLANK: Line = { done: false, value: "\n" };
const END: Line = { done: true, value: undefined };
/** Balancers wait a minute, some half of it. */
const PULSE_MS = 15_000;

/** A body of lines, with a blank one at once and whenever nothing else has come for a while. */
export class PulsingBody implements AsyncIterableIterator<Piece, undefined> {
  readonly #lines: AsyncIterator<Piece, undefined>;
  #hasBegun = false;
  #isAsked = false;
  /** What has come when a blank line had just been given in its place. */
  #early: (() => Promise<Line>) | null = null;
  #give: ((outcome: () => Promise<Line>) => void) | null = null;

  constructor(lines: AsyncIterable<Piece>) {
    this.#lines = lines[Symbol.asyncIterator]();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** At most one call at a time, as engines and `for await` do. */
  next(): Promise<Line> {
    const early = this.#early;
    this.#early = null;
    if (early !== null) return early();
    if (!this.#hasBegun) {
      this.#hasBegun = true;
      return Promise.resolve(BLANK);
    }
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#give?.(() => Promise.resolve(BLANK)), PULSE_MS);
      this.#give = (outcome): void => {
        clearTimeout(timer);
        this.#give = null;
        resolve(outcome());
      };
      if (!this.#isAsked) this.#ask();
    });
  }

  async return(): Promise<Line> {
    await this.#lines.return?.();
    return END;
  }

  #ask(): void {
    this.#isAsked = true;
    const take = (outcome: () => Promise<Line>): void => {
      this.#isAsked = false;
      if (this.#give === null) this.#early = outcome;
      else this.#give(outcome);
    };
    this.#lines.next().then(
      (line) => take(() => Promise.resolve(line)),
      (error: unknown) => take(() => Promise.reject(error)),
    );
  }
}
