// Detects that the process was just paused, for example with its virtual machine. Requests that arrived
// during the pause are read late, and their clients may have timed out.

const TICK_MS = 100;

/** A gap this long between ticks counts as a pause. */
const PAUSE_THRESHOLD_MS = 500;

/** Measures timer delays until it is stopped. */
export class PauseDetector {
  readonly #timer: NodeJS.Timeout;
  #lastTickMs = performance.now();
  #wasLate = false;

  constructor() {
    this.#timer = setInterval(() => {
      this.#wasLate = this.#isLate();
      this.#lastTickMs = performance.now();
    }, TICK_MS);
    this.#timer.unref();
  }

  /** True until one tick after a pause, by which time the sockets have been read. */
  get isRecent(): boolean {
    return this.#wasLate || this.#isLate();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #isLate(): boolean {
    return performance.now() - this.#lastTickMs > PAUSE_THRESHOLD_MS;
  }
}
