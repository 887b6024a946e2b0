// The Server-Sent Events of a watch stream. Each `data` field is one line of JSON, in which line breaks are escaped,
// so no key or value can end a frame.

import type { NodeExtern, StoreEvent } from "@kv/store";
import { nodeJson } from "./node-json.ts";
import { CHUNK_UNITS, nodeParts } from "./chunks.ts";
import type { Outage } from "../api/local-state.ts";

/** Why the server closed a stream. */
export type CloseReason = Outage | "unauthorized" | "slow-reader";

/** Terminates a frame. */
export const FRAME_END = "\n\n";

/** A comment, which keeps the connection alive without sending an ID. */
export const WAITING = ": waiting\n\n";

/** Formats the frames of one cluster. */
export class Frames {
  readonly #clusterId: string;

  constructor(clusterId: string) {
    this.#clusterId = clusterId;
  }

  /** Returns the index of an event ID, or null if the ID is not from this cluster. */
  indexOf(id: string): number | null {
    const [, clusterId, digits] = /^([0-9a-f]+)-(\d{1,16})$/.exec(id) ?? [];
    return clusterId === this.#clusterId ? Number(digits) : null;
  }

  /** `events` are the results of `eventJson` for the group that ends at `index`. */
  changes(index: number, events: readonly string[]): string {
    return `${this.#changesHead(index)}${events.join(",")}]}${FRAME_END}`;
  }

  /** Yields the frame of `changes` in parts, for a large group. */
  *changesParts(index: number, events: readonly StoreEvent[]): Generator<string, void, void> {
    yield this.#changesHead(index);
    for (const [position, { action, node, prevNode }] of events.entries()) {
      yield `${position === 0 ? "" : ","}{"action":"${action}","node":`;
      yield* nodeParts(node);
      if (prevNode !== null) {
        yield `,"prevNode":`;
        yield* nodeParts(prevNode);
      }
      yield "}";
    }
    yield `]}${FRAME_END}`;
  }

  progress(index: number): string {
    return `${this.#head(index, "progress")}{"index":${index}}${FRAME_END}`;
  }

  gap(from: number, through: number): string {
    return `${this.#head(through, "gap")}{"from":${from},"through":${through}}${FRAME_END}`;
  }

  /**
   * Yields the state at `index` in parts, and passes on the nulls that end slices. Only the final `progress` has an
   * ID, so a client that is interrupted starts again.
   */
  *stateParts(index: number, nodes: Iterable<NodeExtern | null>): Generator<string | null, void, void> {
    yield `id:\nevent: reset\ndata: {"index":${index}}${FRAME_END}`;
    let units = 0;
    for (const node of nodes) {
      if (node !== null) {
        yield units === 0 ? `event: nodes\ndata: {"nodes":[` : ",";
        for (const part of nodeParts(node)) {
          units += part.length;
          yield part;
        }
        if (units < CHUNK_UNITS / 2) continue;
      }
      if (units > 0) yield `]}${FRAME_END}`;
      units = 0;
      yield null;
    }
    yield `${units > 0 ? `]}${FRAME_END}` : ""}${this.progress(index)}`;
  }

  closed(reason: CloseReason): string {
    return `event: closed\ndata: {"reason":"${reason}"}${FRAME_END}`;
  }

  #changesHead(index: number): string {
    return `${this.#head(index, "changes")}{"index":${index},"events":[`;
  }

  #head(index: number, event: string): string {
    return `id: ${this.#clusterId}-${index}\nevent: ${event}\ndata: `;
  }
}

/** Serializes one event of a `changes` frame. */
export function eventJson({ action, node, prevNode }: StoreEvent): string {
  const previous = prevNode === null ? "" : `,"prevNode":${nodeJson(prevNode)}`;
  return `{"action":"${action}","node":${nodeJson(node)}${previous}}`;
}
