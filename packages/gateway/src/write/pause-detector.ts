// Whether this process stood still a moment ago, as in a virtual machine that was paused: what clients have sent meanwhile is
// read only now, and they may have given up.

const BEAT_MS = 100;

/** So long without a beat, and the process stood still. */
const STANDSTILL_MS = 500;

/** Watches the clock until it is stopped. */
export class Standstill {
  readonly #timer: NodeJS.Timeout;
  #beatMs = performance.now();
  #wasLate = false;

  constructor() {
    this.#timer = setInterval(() => {
      this.#wasLate = this.#isLate();
      this.#beatMs = performance.now();
    }, BEAT_MS);
    this.#timer.unref();
  }

  /** True until one beat after its end: sockets are read by then. */
  get isRecent(): boolean {
    return this.#wasLate || this.#isLate();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #isLate(): boolean {
    return performance.now() - this.#beatMs > STANDSTILL_MS;
  }
}
