// Limits the CPU time that a live directory spends on copies for `onChange`. Copying a large directory for each
// change would block the event loop during a burst of writes.

import { monotonicMs, type Clock } from "../runtime/clock.ts";

/** A copy up to this size costs about as much as receiving the change, so it is never delayed. */
const FREE_ENTRIES = 1_000;
/** At about 0.1 µs per entry, these allow a burst of 20 ms and then a twentieth of a core. */
const BURST_ENTRIES = 200_000;
const ENTRIES_PER_MS = 500;

/** A token bucket of copied entries. While it is empty, changes wait and then share one copy. */
export class CopyBudget {
  readonly #clock: Clock;
  readonly #deliver: (changeCount: number) => void;
  #fullAtMs = Number.NEGATIVE_INFINITY;
  #changeCount = 0;
  #size = 0;
  #cancel: (() => void) | null = null;

  /** `deliver` copies the current state once, and reports it for that many changes. */
  constructor(clock: Clock, deliver: (changeCount: number) => void) {
    this.#clock = clock;
    this.#deliver = deliver;
  }

  /** Records a change after which a copy has `size` entries. */
  changed(size: number): void {
    this.#changeCount++;
    this.#size = size;
    const waitMs = this.#fullAtMs - BURST_ENTRIES / ENTRIES_PER_MS - monotonicMs(this.#clock);
    if (size <= FREE_ENTRIES || waitMs <= 0) this.flush();
    else this.#cancel ??= this.#clock.after(waitMs, () => this.flush());
  }

  /** Delivers the waiting changes now. */
  flush(): void {
    const changeCount = this.#changeCount;
    if (changeCount === 0) return;
    this.#cancel?.();
    this.#cancel = null;
    this.#changeCount = 0;
    if (this.#size > FREE_ENTRIES)
      this.#fullAtMs = Math.max(this.#fullAtMs, monotonicMs(this.#clock)) + this.#size / ENTRIES_PER_MS;
    this.#deliver(changeCount);
  }
}
