// The body of `GET /kv/history`: a cursor in the change log that produces JSON lines at its reader's pace.

import type { ChangeLog, StoreEvent } from "@kv/store";
import { eventBytes } from "@kv/store/internal";
import type { MemoryHolder } from "../memory/memory-holder.ts";
import { chunksOf, nodeParts } from "./chunks.ts";
import { concerns, recordsOf, type HistoryRecord, type HistoryScope } from "./history-records.ts";
import { clientKey, textJson } from "./node-json.ts";
import type { LocalReads } from "./read-body.ts";

/** The events that one slice scans, and the bytes of events that it keeps. It splits only a large group. */
const SLICE = { events: 2_048, bytes: 65_536, groupEvents: 512 };

/** The memory of a copied timestamp. */
const TIMESTAMP_BYTES = 48;

export interface HistoryRequest extends HistoryScope {
  /** The first index to send. */
  readonly from: number;
  /** The history starts after this index, even if the change log has older events. Default: 0. */
  readonly hiddenThrough?: number;
  /** The member's clock, for the changes after the leader's last timestamp. A gateway has no times. */
  readonly nowMs: number | null;
  /** With a filter: the patterns of the keys that the reader may both read and write. */
  readonly writable?: readonly string[] | undefined;
}

type Timestamp = HistoryRecord & { readonly type: "time" };

/** The events that a body has taken from the log. */
interface Slice {
  readonly from: number;
  readonly through: number;
  readonly records: readonly Iterable<HistoryRecord>[];
  readonly eventBytes: number;
  /** The events that removed a directory, with its size. */
  readonly removals: ReadonlyMap<StoreEvent, number>;
}

/** Sends the changes up to the index at its creation. */
export class HistoryBody implements AsyncIterableIterator<string, undefined>, MemoryHolder {
  readonly #pace: () => Promise<void>;
  readonly #log: ChangeLog;
  readonly #chunks: Iterator<string, undefined>;
  #timestamps: readonly Timestamp[] = [];
  #slice: Slice | null = null;

  constructor({ local: { store }, pacer }: LocalReads, request: HistoryRequest, caller: string = "") {
    this.#pace = () => pacer.wait(caller);
    this.#log = store.changes;
    this.#chunks = chunksOf(this.#parts(request, store.index));
  }

  /** A slice counts only once the log has dropped its contents. */
  get retainedBytes(): number {
    const [log, slice] = [this.#log, this.#slice];
    let sizeBytes = this.#timestamps.length * TIMESTAMP_BYTES;
    if (slice === null) return sizeBytes;
    if (slice.from < log.startIndex || slice.from <= log.droppedThrough) sizeBytes += slice.eventBytes;
    for (const [event, bytes] of slice.removals) if (log.removedBy(event) === null) sizeBytes += bytes;
    return sizeBytes;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<string, undefined>> {
    for (;;) {
      await this.#pace();
      const next = this.#chunks.next();
      if (next.value !== "") return next;
    }
  }

  return(): Promise<IteratorResult<string, undefined>> {
    this.#chunks.return?.();
    [this.#timestamps, this.#slice] = [[], null];
    return Promise.resolve({ done: true, value: undefined });
  }

  *#parts(request: HistoryRequest, through: number): Generator<string | null, void, void> {
    const startIndex = Math.max(this.#log.startIndex - 1, request.hiddenThrough ?? 0);
    // A reader must see that an index is inside a transaction.
    const [first] = this.#log.from(request.from);
    const start = Math.min(
      through,
      Math.max(startIndex, Math.min(request.from, first?.groupFrom ?? Infinity) - 1),
    );
    if (request.from <= through + 1) this.#timestamps = this.#copyTimestamps(start, through);
    const { includesHidden: hidden, writable } = request;
    yield `${JSON.stringify({ index: through, startIndex, hidden, imports: true, writable })}\n`;
    for (const record of withTimes(this.#records(request, start, through), this.#timestamps)) {
      if (record === null) yield null;
      else yield* recordParts(record);
    }
    [this.#timestamps, this.#slice] = [[], null];
    yield `${JSON.stringify({ type: "end", time: timeText(request.nowMs) })}\n`;
  }

  #copyTimestamps(start: number, through: number): Timestamp[] {
    const { untimedThrough } = this.#log;
    const copies: Timestamp[] =
      untimedThrough > start ? [{ type: "time", index: untimedThrough, unixMs: null }] : [];
    for (const { index, unixMs } of this.#log.timestamps())
      if (index >= start && index <= through) copies.push({ type: "time", index, unixMs });
    return copies;
  }

  /** Null marks the end of a slice of work. */
  *#records(
    scope: HistoryScope,
    start: number,
    through: number,
  ): Generator<HistoryRecord | null, void, void> {
    yield { type: "start", index: start };
    for (let cursor = start; cursor < through; yield null) {
      if (cursor + 1 < this.#log.startIndex) {
        cursor = Math.min(this.#log.startIndex - 1, through);
        yield { type: "start", index: cursor };
        continue;
      }
      const slice = (this.#slice = this.#readSlice(scope, cursor + 1, through));
      cursor = slice.through;
      for (const records of slice.records) yield* records;
    }
  }

  #readSlice(scope: HistoryScope, from: number, last: number): Slice {
    const records: Iterable<HistoryRecord>[] = [];
    const removals = new Map<StoreEvent, number>();
    let [count, sizeBytes, through] = [0, 0, last];
    for (const event of this.#log.from(from)) {
      if (event.etcdIndex > through) break;
      if (concerns(event, scope)) {
        records.push(recordsOf(this.#log, event, scope));
        sizeBytes += eventBytes(event);
        if (event.isDirectoryRemoval()) removals.set(event, this.#log.removedBytes(event));
      }
      if (++count >= SLICE.events || sizeBytes >= SLICE.bytes)
        through =
          event.groupThrough - event.groupFrom < SLICE.groupEvents ? event.groupThrough : event.etcdIndex;
    }
    return { from, through, records, eventBytes: sizeBytes, removals };
  }
}

/** Inserts the timestamps that precede or follow a change, those around a step back, and the first and the last. */
function* withTimes(
  records: Iterable<HistoryRecord | null>,
  timestamps: readonly Timestamp[],
): Generator<HistoryRecord | null, void, void> {
  let next = 0;
  function* before(index: number): Generator<Timestamp, void, void> {
    for (const first = next; (timestamps[next]?.index ?? index) < index; next++) {
      const [previous, timestamp, following] = [
        timestamps[next - 1],
        timestamps[next]!,
        timestamps[next + 1],
      ];
      const isEdge = next === first || (following?.index ?? index) >= index;
      if (isEdge || !isInOrder(previous, timestamp) || !isInOrder(timestamp, following)) yield timestamp;
    }
  }
  for (const record of records) {
    if (record !== null && record.type !== "removed")
      yield* before("index" in record ? record.index : record.through);
    yield record;
  }
  yield* before(Number.POSITIVE_INFINITY);
}

function isInOrder(a: Timestamp | undefined, b: Timestamp | undefined): boolean {
  return (a?.unixMs ?? Number.NaN) <= (b?.unixMs ?? Number.NaN);
}

function* recordParts(record: HistoryRecord): Generator<string, void, void> {
  if (record.type === "change") {
    const { index, through, action, node, prevNode, lacksContents } = record;
    yield `{"type":"change","index":${index},"through":${through},"action":"${action}","node":`;
    yield* nodeParts(node);
    if (prevNode !== null) {
      yield `,"prevNode":`;
      yield* nodeParts(prevNode);
    }
    if (record.isShared) yield `,"isShared":true`;
    yield lacksContents ? `,"lacksContents":true}\n` : "}\n";
  } else if (record.type === "removed") {
    yield `{"type":"removed","node":`;
    yield* nodeParts(record.node);
    yield "}\n";
  } else if (record.type === "run") {
    const { through, key, mark } = record;
    yield `{"type":"run","through":${through},${textJson("key", clientKey(key))},"mark":"${mark}"}\n`;
  } else if (record.type === "import") {
    const { through, key, indexes } = record;
    yield `{"type":"import","through":${through},${textJson("key", clientKey(key))},"indexes":[${indexes.join()}]}\n`;
  } else if (record.type === "time") {
    yield `${JSON.stringify({ type: "time", index: record.index, time: timeText(record.unixMs) })}\n`;
  } else yield `${JSON.stringify(record)}\n`;
}

function timeText(unixMs: number | null): string | null {
  return unixMs === null ? null : new Date(unixMs).toISOString();
}
