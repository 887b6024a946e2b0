// Batches socket writes across connections. Each write may wake a sleeping client, which on a busy machine
// costs more than building the response, and clients that wake together run together. So while event-loop
// iterations produce many responses, they are written back to back at the end of the iteration. Otherwise a
// response is written immediately.
//
//   iteration:   read, respond · read, respond · … · other callbacks │ write write write

/** Minimum responses per iteration for batching to pay off (get benchmark, 1 to 64 connections). */
const BATCH_THRESHOLD = 3;

/** While batching is off, one in this many responses triggers a count of the responses in its iteration. */
const SAMPLE_INTERVAL = 32;

/** An output with deferred writes. */
export interface Batched {
  /** Flushes the deferred writes. */
  flushBatch(): void;
}

/** Batches the responses of one listener. */
export class WriteBatcher {
  #waiting: Batched[] = [];
  #responseCount = 0;
  #unsampledCount = 0;
  #isBatching = false;
  #isIterationEndScheduled = false;

  /** Counts a response. Returns true if it should be deferred to the end of the iteration. */
  countResponse(): boolean {
    this.#responseCount++;
    if (this.#isIterationEndScheduled) return this.#isBatching;
    if (this.#isBatching || ++this.#unsampledCount === SAMPLE_INTERVAL) {
      this.#unsampledCount = 0;
      this.#responseCount = 1;
      this.#scheduleIterationEnd();
    }
    return this.#isBatching;
  }

  /** Flushes the output at the end of the iteration. */
  add(output: Batched): void {
    this.#waiting.push(output);
    if (!this.#isIterationEndScheduled) this.#scheduleIterationEnd();
  }

  #scheduleIterationEnd(): void {
    this.#isIterationEndScheduled = true;
    setImmediate(this.#endIteration);
  }

  readonly #endIteration = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#isIterationEndScheduled = false;
    this.#isBatching = this.#responseCount >= BATCH_THRESHOLD;
    this.#responseCount = 0;
    for (let i = 0; i < waiting.length; i++) waiting[i]?.flushBatch();
  };
}
