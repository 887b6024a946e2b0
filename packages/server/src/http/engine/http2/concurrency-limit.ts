// Decides the SETTINGS_MAX_CONCURRENT_STREAMS of a connection, so that a burst of calls waits in its client instead of
// exceeding the stream budget or the upload backlog.
//
//   announced limit = parked calls + allowance
//
// A parked call, such as a watch or a lock's waiter, may last indefinitely, so it must not hold up the others. The
// allowance covers the active calls. It grows while a client uses it, up to the connection's share of a pool, and up to
// what the member completes in two periods, so that no write waits in the member until it times out. The limit is
// advice: the budgets reject a client that ignores it.

import { EAGER_BACKLOG_BYTES, uploadBacklog } from "../../../memory/upload-budget.ts";
import type { Deadlines, Expiring } from "../kv/deadlines.ts";
import { ACTIVE_CALLS } from "./limits.ts";

/** The period over which completed calls are counted. A connection leaves the pool after one without a need for it. */
const PERIOD_MS = 1_000;

/** The connections of this process that share the pool. */
let busyCount = 0;

export class ConcurrencyLimit implements Expiring {
  readonly #minCount: number;
  readonly #deadlines: Deadlines;
  readonly #announce: (limit: number) => void;
  #allowance: number;
  #announced: number;
  #activeCount = 0;
  #parkedCount = 0;
  /** The active calls that have ended or been parked in this period. */
  #completedCount = 0;
  #isBusy = false;
  #hasNeededPool = false;

  /** The session must have announced `minCount`, which is the smallest allowance. */
  constructor(minCount: number, deadlines: Deadlines, announce: (limit: number) => void) {
    this.#minCount = this.#allowance = this.#announced = minCount;
    this.#deadlines = deadlines;
    this.#announce = announce;
  }

  onOpened(): void {
    this.#activeCount++;
  }

  onParked(): void {
    this.onClosed(false);
    this.#parkedCount++;
    this.update();
  }

  onClosed(isParked: boolean): void {
    if (isParked) this.#parkedCount--;
    else this.#activeCount--;
    if (!isParked && this.#isBusy) this.#completedCount++;
  }

  /** Call it after each slice of input. It announces only a large change, to save frames. */
  update(): void {
    if (2 * this.#activeCount > this.#minCount) this.#usePool();
    const freeCount = this.#announced - this.#parkedCount;
    if (4 * Math.abs(freeCount - this.#allowance) <= this.#allowance) return;
    this.#announced = this.#parkedCount + this.#allowance;
    this.#announce(this.#announced);
  }

  expire(): void {
    if (this.#hasNeededPool) this.#deadlines.set(this, PERIOD_MS);
    else this.close();
    this.#allowance = Math.max(this.#minCount, Math.min(this.#allowance, 2 * this.#completedCount));
    this.#completedCount = 0;
    this.#hasNeededPool = false;
    this.update();
  }

  /** Leaves the pool. It is idempotent. */
  close(): void {
    if (this.#isBusy) busyCount--;
    this.#isBusy = false;
    this.#allowance = this.#minCount;
    this.#deadlines.clear(this);
  }

  #usePool(): void {
    if (!this.#isBusy) {
      busyCount++;
      this.#deadlines.set(this, PERIOD_MS);
    }
    this.#isBusy = this.#hasNeededPool = true;
    if (2 * this.#activeCount > this.#allowance && uploadBacklog.total <= EAGER_BACKLOG_BYTES)
      this.#allowance = Math.max(this.#allowance, 2 * this.#completedCount);
    this.#allowance = Math.max(
      this.#minCount,
      Math.min(this.#allowance, Math.floor(ACTIVE_CALLS.pool / busyCount)),
    );
  }
}
