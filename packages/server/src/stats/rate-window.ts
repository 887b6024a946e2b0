// A sliding window of recent messages in one direction.

const WINDOW_MESSAGES = 200;
const IDLE_AFTER_MS = 1_000;

/** Message rates over the last 200 messages. */
export class RateWindow {
  readonly #timesMs = new Float64Array(WINDOW_MESSAGES);
  readonly #sizes = new Float64Array(WINDOW_MESSAGES);
  #next = 0;
  #count = 0;
  #bytes = 0;

  add(nowMs: number, sizeBytes: number): void {
    if (this.#count === WINDOW_MESSAGES) this.#bytes -= this.#sizes[this.#next] ?? 0;
    else this.#count++;
    this.#timesMs[this.#next] = nowMs;
    this.#sizes[this.#next] = sizeBytes;
    this.#bytes += sizeBytes;
    this.#next = (this.#next + 1) % WINDOW_MESSAGES;
  }

  /** Returns messages and bytes per second, or 0 if the last message is over a second old. */
  rates(nowMs: number): { readonly packages: number; readonly bandwidth: number } {
    const newest = this.#timesMs[(this.#next + WINDOW_MESSAGES - 1) % WINDOW_MESSAGES] ?? 0;
    if (this.#count > 0 && nowMs - newest > IDLE_AFTER_MS) {
      this.#count = 0;
      this.#bytes = 0;
    }
    const oldest = this.#timesMs[(this.#next + WINDOW_MESSAGES - this.#count) % WINDOW_MESSAGES] ?? 0;
    const spanMs = newest - oldest;
    if (this.#count < 2 || spanMs <= 0) return { packages: 0, bandwidth: 0 };
    return { packages: (this.#count * 1000) / spanMs, bandwidth: (this.#bytes * 1000) / spanMs };
  }
}
