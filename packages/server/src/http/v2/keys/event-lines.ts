// Serializes each watch event once for all watchers and caches the line on the event. Long lines are evicted
// early: the history retains a thousand events, and keeping a line for each would triple the memory of large
// values.

import { CACHE_SIZES } from "@kv/http/internal/memory";
import type { StoreEvent } from "@kv/store";
import { keyEventJson } from "./write-key-event.ts";

/** Lines up to this length stay cached for the lifetime of their event. */
const SHORT_LINE_UNITS = 1_024;

/** Total length of cached long lines. All watchers consume an event within a few event-loop iterations. */
const CAPACITY_UNITS = CACHE_SIZES.v2EventLines;

/** Caches the serialized lines of recent events. */
export class EventLines {
  /** Events with long cached lines, oldest first. */
  readonly #events: StoreEvent[] = [];
  #units = 0;

  /** Returns the event as JSON with a trailing newline. */
  lineOf(event: StoreEvent): string {
    if (event.encoded !== null) return event.encoded;
    const line = keyEventJson(event);
    event.encoded = line;
    if (line.length > SHORT_LINE_UNITS) this.#keep(event, line.length);
    return line;
  }

  #keep(event: StoreEvent, units: number): void {
    this.#events.push(event);
    this.#units += units;
    while (this.#units > CAPACITY_UNITS) {
      const oldest = this.#events.shift();
      if (oldest === undefined) return;
      this.#units -= oldest.encoded?.length ?? 0;
      oldest.encoded = null;
    }
  }
}
