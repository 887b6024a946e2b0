// Summarizes identical records of the audit log, because a client with a missing permission may retry in a hot loop.
//
// The first few of an interval are written immediately. The others are counted, and written as one record when the
// interval ends. `WarningLimiter` does not fit: it forgets the source of what it suppresses, and it cannot flush.

import { CACHE_SIZES } from "@kv/http/internal/memory";
import type { Clock } from "../../runtime/clock.ts";

/** The identical records per interval that keep their own lines, so that a few retries stay in order. */
const BURST = 10;

/** Also bounds the counts that a crash loses. */
const INTERVAL_MS = 10_000;

/** The total length of the remembered records, of which about 5,000 typical ones fit. More end the interval early. */
const REMEMBERED_MAX_UNITS = CACHE_SIZES.auditRepeats;

/** Writes audit records, with one summary for the repeats of each. */
export class AuditRepeats {
  readonly #write: (line: string) => void;
  readonly #clock: Pick<Clock, "after">;
  readonly #closing: AbortSignal;
  readonly #repeats = new Map<string, { seen: number; firstTime: string; time: string }>();
  #rememberedUnits = 0;
  #cancelTimer: (() => void) | null = null;

  /** When `closing` aborts, the pending summaries are written, and later records are not held back. */
  constructor(write: (line: string) => void, clock: Pick<Clock, "after">, closing: AbortSignal) {
    this.#write = write;
    this.#clock = clock;
    this.#closing = closing;
    closing.addEventListener("abort", this.#flush);
  }

  /** `fields` are the members of the record's JSON object, except for its time. */
  add(time: string, fields: string): void {
    const repeats = this.#repeats.get(fields);
    if (repeats !== undefined && ++repeats.seen > BURST) {
      if (repeats.seen === BURST + 1) repeats.firstTime = time;
      repeats.time = time;
      return;
    }
    this.#write(auditLine(time, fields));
    if (repeats !== undefined || this.#closing.aborted) return;
    if (this.#rememberedUnits + fields.length > REMEMBERED_MAX_UNITS) this.#flush();
    this.#repeats.set(fields, { seen: 1, firstTime: time, time });
    this.#rememberedUnits += fields.length;
    this.#cancelTimer ??= this.#clock.after(INTERVAL_MS, this.#flush);
  }

  readonly #flush = (): void => {
    for (const [fields, { seen, firstTime, time }] of this.#repeats)
      if (seen > BURST)
        this.#write(auditLine(time, `${fields},"count":${seen - BURST},"firstTime":"${firstTime}"`));
    this.#repeats.clear();
    this.#rememberedUnits = 0;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  };
}

/** Returns a record as a line of JSON. */
export function auditLine(time: string, fields: string): string {
  return `{"time":"${time}",${fields}}\n`;
}
