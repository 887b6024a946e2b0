// Parses Server-Sent Events by the rules of the HTML standard, for tests and the simulator.

/** A dispatched event. */
export interface SseEvent {
  readonly event: string;
  /** The last event ID when the event was dispatched. */
  readonly id: string;
  // oxlint-disable-next-line typescript/no-explicit-any -- tests compare it with expected values
  readonly data: any;
}

/** An incremental parser. Each chunk must be valid UTF-8 on its own. */
export class SseParser {
  #rest = "";
  #id: string;
  #event = "";
  #data: string[] = [];

  constructor(lastEventId: string = "") {
    this.#id = lastEventId;
  }

  /** Returns the events that `chunk` completes. A comment is returned as the event `comment`. */
  push(chunk: string | Uint8Array): SseEvent[] {
    const lines = (this.#rest + Buffer.from(chunk).toString()).split(/\r\n|\r|\n/);
    this.#rest = lines.pop() ?? "";
    const events: SseEvent[] = [];
    for (const line of lines) {
      const [, field, value = ""] = /^([^:]*):? ?(.*)$/s.exec(line) ?? [];
      if (line.startsWith(":")) events.push({ event: "comment", id: this.#id, data: value });
      else if (field === "id") this.#id = value;
      else if (field === "event") this.#event = value;
      else if (field === "data") this.#data.push(value);
      else if (line === "" && this.#data.length > 0) {
        events.push({ event: this.#event, id: this.#id, data: JSON.parse(this.#data.join("\n")) });
        this.#event = "";
        this.#data = [];
      }
    }
    return events;
  }
}
