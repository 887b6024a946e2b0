// Schedules the work of watch streams, and notifies them of outages. Streams that have something to send are served in
// rounds, a few milliseconds per event-loop iteration. Events that arrive during a round form the batch of the next
// one, so the cost per event falls as the load grows.

import type { LocalState, Outage } from "../api/local-state.ts";

/** Work per event-loop iteration, in the units of `BatchReader.work`: 512 small writes, or a few large ones. */
const SLICE_WORK = 262_144;

/** The work of one socket write, without its bytes. */
const WRITE_WORK = 512;

const OUTAGE_CHECK_MS = 250;

/** A stream, as its scheduler sees it. */
export interface ScheduledStream {
  /** Does a bounded amount of work. Returns the size of the chunk that it produced. */
  step(): number;
  /** Called repeatedly while an outage lasts. */
  onOutage(outage: Outage): void;
}

/** What the streams read through. It counts their work. */
interface SharedReader {
  work: number;
  /** Called at the end of each round. */
  clear?(): void;
}

/** The open streams of one hub. */
export class StreamScheduler {
  readonly #local: LocalState;
  readonly #reader: SharedReader;
  readonly #streams = new Set<ScheduledStream>();
  /** The rest of the current round, last stream first. */
  #round: ScheduledStream[] = [];
  #nextRound: ScheduledStream[] = [];
  #isRunDue = false;
  #isHurrying = false;
  #isStopped = false;
  #cancelOutageCheck: (() => void) | null = null;

  constructor(local: LocalState, reader: SharedReader) {
    this.#local = local;
    this.#reader = reader;
  }

  get size(): number {
    return this.#streams.size;
  }

  add(stream: ScheduledStream): void {
    this.#streams.add(stream);
    this.#cancelOutageCheck ??= this.#local.clock.after(OUTAGE_CHECK_MS, this.#checkOutage);
    const outage = this.#isStopped ? "stopping" : this.#local.outage();
    if (outage !== null) stream.onOutage(outage);
  }

  delete(stream: ScheduledStream): void {
    this.#streams.delete(stream);
    if (this.#streams.size > 0) return;
    this.#cancelOutageCheck?.();
    this.#cancelOutageCheck = null;
  }

  /** Reports `stopping` to all open and future streams. */
  stop(): void {
    this.#isStopped = true;
    for (const stream of this.#streams) stream.onOutage("stopping");
  }

  /** Calls the stream's `step` in a later event-loop iteration. */
  schedule(stream: ScheduledStream): void {
    this.#nextRound.push(stream);
    this.#requestRun();
  }

  /**
   * Runs the scheduled steps in this iteration already, as far as its share of work allows. Without this, a stream
   * would send one chunk per iteration, and fall behind writers that are faster.
   */
  hurry(): void {
    if (this.#isHurrying || this.#reader.work >= SLICE_WORK) return;
    this.#isHurrying = true;
    queueMicrotask(() => {
      this.#isHurrying = false;
      this.#serve();
    });
  }

  readonly #checkOutage = (): void => {
    this.#cancelOutageCheck = this.#local.clock.after(OUTAGE_CHECK_MS, this.#checkOutage);
    const outage = this.#local.outage();
    if (outage !== null) for (const stream of this.#streams) stream.onOutage(outage);
  };

  #requestRun(): void {
    if (this.#isRunDue) return;
    this.#isRunDue = true;
    this.#local.clock.defer(this.#run);
  }

  readonly #run = (): void => {
    this.#isRunDue = false;
    this.#reader.work = 0;
    this.#serve();
    if (this.#round.length + this.#nextRound.length > 0) this.#requestRun();
  };

  #serve(): void {
    const reader = this.#reader;
    if (this.#round.length === 0) [this.#round, this.#nextRound] = [this.#nextRound.toReversed(), []];
    while (reader.work < SLICE_WORK && this.#round.length > 0) {
      const sentBytes = this.#round.pop()?.step() ?? 0;
      if (sentBytes > 0) reader.work += WRITE_WORK + (sentBytes >> 6);
    }
    if (this.#round.length === 0) reader.clear?.();
  }
}
