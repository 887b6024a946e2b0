// Bounds the memory that responses hold while clients read them. The client handler passes every response through
// `track`, so a route only declares what its body keeps alive, with the getters of `MemoryHolder`.
//
// Costs are sampled on a timer, which keeps the accounting out of writes and event delivery. The budget drops a reader
// by closing its connection, or its HTTP/2 stream; the engine then releases the response, as after any disconnect.
//
// Hot path: `track`, one call per response.

import { Socket } from "node:net";
import type { Logger } from "@kv/http";
import { FREE_RESPONSE_BYTES, isStream, type ReaderOutput, type WholeBody } from "@kv/http/internal";
import { FairShare, READERS_OVERLOAD } from "@kv/http/internal/memory";
import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import type { NodeExtern } from "@kv/store";
import { storedBytes, storedValueOf } from "@kv/store/internal";
import type { Clock } from "../../runtime/clock.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import type { StreamMetrics } from "../../streams/metrics.ts";
import { isMarkedRead } from "./request-meter.ts";

const SAMPLE_INTERVAL_MS = 100;

/** Readers per sample. With more readers, a pass over all of them takes several intervals. */
const SAMPLE_READERS = 4_096;

/** A reader that holds memory for less time is not dropped, unless it alone exceeds the budget. */
const GRACE_MS = 1_000;

/** Far above the budget, a client that has read nothing for this long loses the rest of its grace period. */
const OVERLOAD = { ratio: READERS_OVERLOAD.limit, unreadMs: 200 };

/** A connection that accepts none of its pending output for this long is closed. */
const UNREAD_MAX_MS = 60_000;

/**
 * Bodies and reservations up to these sizes are not counted, because the connection limit already bounds
 * them.
 */
const FREE_BODY_BYTES = 16_384;
const FREE_RESERVED_BYTES = 4_096;

/** A body up to this size is never rejected. */
const SMALL_BODY_BYTES = 262_144;

/** The fraction of the budget that open watches may reserve. */
const RESERVED_RATIO = 0.5;

/**
 * The `FairShare` reserve and share, as fractions of the budget. They keep one caller's leaked watches from
 * blocking other callers' watches.
 */
const FAIR_RATIOS = { reserve: 1 / 8, share: 1 / 32 };

/** A buffer counts for at most this fraction of the unreserved budget, so that one response of any size fits. */
const BUFFER_RATIO = 0.75;

/**
 * A client that is still reading a buffered response is not dropped until usage exceeds this multiple of the
 * budget. Such a response does not grow.
 */
const DRAINING_RATIO = 2;

/** A watch keeps its URL in the request head, the parsed query, its store paths and the ID of its feed. */
const URL_COPIES = 5;

/**
 * This many of the latest unsent `/metrics` pages do not count, so a full budget neither rejects nor drops a scrape.
 * Older ones count like any response, which bounds the memory of stalled scrapers. A page has up to about 300 KB.
 */
const FREE_SCRAPES = 16;

const LOG_INTERVAL_MS = 60_000;

export interface ReaderBudgetDeps {
  readonly limitBytes: number;
  readonly clock: Pick<Clock, "after">;
  readonly logger: Logger;
  readonly metrics: StreamMetrics;
}

/** The engines' requests expose their connection, and those of HTTP/2 also their stream. */
type EngineRequest = HttpRequest & { readonly socket?: unknown; readonly output?: ReaderOutput };

/** The latest tracked response of an output, as of its last sample. */
interface Reader {
  readonly socket: ReaderOutput;
  readonly caller: string;
  readonly holder: MemoryHolder;
  /** Whether the response is over once the socket has drained. */
  readonly isWhole: boolean;
  readonly urlBytes: number;
  reservedBytes: number;
  heldBytes: number;
  writtenBytes: number;
  holdingSinceMs: number;
  unreadSinceMs: number;
}

/** The memory budget for the responses of one client handler. */
export class ReaderBudget {
  readonly #deps: ReaderBudgetDeps;
  /** Invariant: each key is its reader's `socket`. */
  readonly #readers = new Map<ReaderOutput, Reader>();
  /** The rest of the current pass, and the buffers that the pass has counted. */
  #unsampled: Reader[] = [];
  readonly #counted = new Set<Uint8Array>();
  /** The number of readers of each overwritten file, by modified index, in the current and the previous pass. */
  #sharers = { current: new Map<number, number>(), previous: new Map<number, number>() };
  /**
   * The scrapes that do not count, oldest first, with the size of each page. Invariant: there are at most
   * `FREE_SCRAPES`, and each is in `#readers` and holds 0 bytes.
   */
  readonly #freeScrapes = new Map<Reader, number>();
  /** Invariant: for each caller, it is the sum of the `reservedBytes` in `#readers`. */
  readonly #reserved: FairShare;
  /** Invariant: for each caller, it is the sum of the `heldBytes` in `#readers`. */
  readonly #held: FairShare;
  /** What each caller held when the budget was last exceeded. */
  readonly #heldByCaller = new Map<string, number>();
  /** Advances with each sample, so that a pause of the process does not make clients look slow. */
  #nowMs = 0;
  /** Whether a sample is scheduled. Invariant: it is true while there is a reader. */
  #isSampling = false;
  #isLogMuted = false;

  constructor(deps: ReaderBudgetDeps) {
    const { limitBytes } = deps;
    this.#deps = deps;
    this.#reserved = new FairShare({
      limit: limitBytes * RESERVED_RATIO,
      reserve: limitBytes * FAIR_RATIOS.reserve,
      share: limitBytes * FAIR_RATIOS.share,
    });
    this.#held = new FairShare({
      limit: limitBytes * OVERLOAD.ratio,
      reserve: limitBytes * READERS_OVERLOAD.reserve,
      share: limitBytes * READERS_OVERLOAD.share,
    });
    deps.metrics.readerLimitBytes = deps.limitBytes;
  }

  /** Accounts for a response until it is sent. Returns false if the caller must discard it and send an error. */
  track(request: EngineRequest, { body }: HttpResponse): boolean {
    if (body === null) return true;
    const isWhole = !isStream(body);
    const sizeBytes = isWhole ? lengthOf(body) : 0;
    if (isWhole && sizeBytes <= (request.output === undefined ? FREE_BODY_BYTES : FREE_RESPONSE_BYTES))
      return true;
    const holder: object = isWhole ? { buffer: body } : body;
    const reader = this.#add(request, holder, isWhole);
    if (reader === null) return true;
    const isScrape = isWhole && request.path === "/metrics";
    if (isScrape) this.#addScrape(reader, sizeBytes);
    // Any other method may have written, and its client must learn the outcome.
    const isRejected =
      !isScrape &&
      request.method === "GET" &&
      (isWhole
        ? sizeBytes > SMALL_BODY_BYTES && this.#exceedsHeld(reader)
        : this.#exceedsReservations(reader));
    if (isRejected) this.#reject(reader);
    return !isRejected && (request.output === undefined || this.#trackCall(request, reader, sizeBytes));
  }

  /** Reserves memory for a request that waits. Returns a function that releases it, or null if the budget is full. */
  reserve(request: HttpRequest, reservedBytes: number): (() => void) | null {
    const reader = this.#add(request, { reservedBytes }, false);
    if (reader === null) return () => undefined;
    reader.socket.park?.();
    if (!this.#exceedsReservations(reader)) return () => this.#remove(reader);
    this.#reject(reader);
    return null;
  }

  /**
   * Whether the streaming response to `request` may add `sizeBytes` to its `reservedBytes`, for example for another
   * watch. If so, they count immediately.
   */
  mayReserve(request: HttpRequest, sizeBytes: number): boolean {
    const output = outputOf(request);
    const reader = output === null ? undefined : this.#readers.get(output);
    if (reader === undefined) return this.#reserved.allows(clientIdentity(request), sizeBytes);
    const wantedBytes = reservationOf(reader, sizeBytes);
    if (wantedBytes > 0 && !this.#reserved.allows(reader.caller, wantedBytes - reader.reservedBytes)) {
      this.#deps.metrics.readersRejected++;
      this.#warn(reader, "rejected");
      return false;
    }
    this.#charge(reader, wantedBytes, reader.heldBytes);
    return true;
  }

  /** Accounts for `holder` while a handler prepares its response. `work` must settle if the request is aborted. */
  during<T>(request: HttpRequest, holder: MemoryHolder, work: Promise<T>): Promise<T> {
    const reader = this.#add(request, holder, false);
    return reader === null ? work : work.finally(() => this.#remove(reader));
  }

  /** Throws if an invariant of the fields is violated. For tests. */
  checkInvariants(): void {
    const readers = [...this.#readers.values()];
    const isTracked = (reader: Reader): boolean => this.#readers.get(reader.socket) === reader;
    assert(readers.every(isTracked), "each reader is stored under its output");
    this.#reserved.checkInvariants(
      "the readers' reserved bytes",
      readers.map(({ caller, reservedBytes }) => [caller, reservedBytes]),
    );
    this.#held.checkInvariants(
      "the readers' held bytes",
      readers.map(({ caller, heldBytes }) => [caller, heldBytes]),
    );
    assert(this.#freeScrapes.size <= FREE_SCRAPES, "the free scrapes are within their limit");
    for (const reader of this.#freeScrapes.keys()) {
      assert(isTracked(reader), "a free scrape is a current reader");
      assert(reader.heldBytes === 0, "a free scrape is not charged");
    }
    assert(this.#isSampling || readers.length === 0, "a sample is scheduled while there is a reader");
  }

  #addScrape(reader: Reader, sizeBytes: number): void {
    if (this.#freeScrapes.set(reader, sizeBytes).size <= FREE_SCRAPES) return;
    const [oldest, oldestBytes] = this.#freeScrapes.entries().next().value!;
    this.#freeScrapes.delete(oldest);
    if (!(oldest.socket instanceof Socket || this.#maybeHold(oldest, oldestBytes)))
      this.#drop(oldest, "dropped");
  }

  /**
   * Charges an HTTP/2 response before the next sample, because one connection can start thousands until then. If it
   * does not fit, a read is rejected. Any other call may have written, so it is dropped without a status.
   */
  #trackCall(request: HttpRequest, reader: Reader, sizeBytes: number): boolean {
    const { socket, holder } = reader;
    socket.onChange = () => {
      if (socket.destroyed) this.#remove(reader);
      else if (!this.#maybeHold(reader, socket.unsharedBytes ?? socket.writableLength, holder))
        this.#drop(reader, "dropped");
    };
    if (this.#maybeHold(reader, sizeBytes)) return true;
    if (request.method === "GET" || request.method === "HEAD" || isMarkedRead(request)) this.#reject(reader);
    else this.#drop(reader, "dropped");
    return false;
  }

  #maybeHold(
    reader: Reader,
    outputBytes: number,
    { retainedBytes = 0, resultBytes = 0 }: MemoryHolder = {},
  ): boolean {
    if (this.#freeScrapes.has(reader)) return true;
    const heldBytes = Math.ceil(
      retainedBytes + Math.min(outputBytes + resultBytes, this.#unreservedBytes * BUFFER_RATIO),
    );
    if (outputBytes > 0 && !this.#held.allows(reader.caller, heldBytes - reader.heldBytes)) return false;
    this.#charge(reader, reader.reservedBytes, heldBytes);
    return true;
  }

  get #heldBytes(): number {
    return this.#held.total;
  }

  get #unreservedBytes(): number {
    return this.#deps.limitBytes - Math.min(this.#reserved.total, this.#deps.limitBytes * RESERVED_RATIO);
  }

  /**
   * Reports whether buffered data exceeds the budget. A caller with no buffered data did not cause the
   * shortage, so the higher overload threshold applies to it.
   */
  #exceedsHeld({ caller }: Reader): boolean {
    return this.#heldBytes > this.#unreservedBytes * (this.#heldByCaller.has(caller) ? 1 : OVERLOAD.ratio);
  }

  #exceedsReservations(reader: Reader): boolean {
    return reader.reservedBytes > 0 && !this.#reserved.allows(reader.caller, 0);
  }

  #reject(reader: Reader): void {
    this.#deps.metrics.readersRejected++;
    this.#warn(reader, "rejected");
    this.#remove(reader);
  }

  /** Returns null for a request of a custom engine, which exposes no socket. */
  #add(request: HttpRequest, holder: MemoryHolder, isWhole: boolean): Reader | null {
    const socket = outputOf(request);
    if (socket === null) return null;
    const reader = {
      socket,
      caller: clientIdentity(request),
      holder,
      isWhole,
      urlBytes: URL_COPIES * (request.rawPath.length + request.query.length),
      reservedBytes: 0,
      heldBytes: 0,
      writtenBytes: 0,
      holdingSinceMs: this.#nowMs,
      unreadSinceMs: this.#nowMs,
    };
    const previous = this.#readers.get(socket);
    if (previous !== undefined) {
      this.#charge(previous, 0, 0);
      this.#freeScrapes.delete(previous);
    }
    this.#readers.set(socket, reader);
    this.#charge(reader, reservationOf(reader), 0);
    if (!this.#isSampling) this.#deps.clock.after(SAMPLE_INTERVAL_MS, this.#tick);
    this.#isSampling = true;
    return reader;
  }

  #remove(reader: Reader): void {
    this.#charge(reader, 0, 0);
    this.#freeScrapes.delete(reader);
    if (this.#readers.get(reader.socket) === reader) this.#readers.delete(reader.socket);
  }

  #charge(reader: Reader, reservedBytes: number, heldBytes: number): void {
    this.#reserved.add(reader.caller, reservedBytes - reader.reservedBytes);
    this.#held.add(reader.caller, heldBytes - reader.heldBytes);
    reader.reservedBytes = reservedBytes;
    reader.heldBytes = heldBytes;
    this.#deps.metrics.readerBytes = this.#reserved.total + this.#heldBytes;
  }

  readonly #tick = (): void => {
    this.#nowMs += SAMPLE_INTERVAL_MS;
    if (this.#unsampled.length === 0) this.#unsampled = [...this.#readers.values()];
    for (const reader of this.#unsampled.splice(-SAMPLE_READERS))
      if (this.#readers.get(reader.socket) === reader) this.#sample(reader);
    if (this.#unsampled.length === 0) {
      this.#counted.clear();
      this.#sharers = { current: new Map(), previous: this.#sharers.current };
    }
    if (this.#heldBytes > this.#unreservedBytes) this.#shed();
    this.#isSampling = this.#readers.size + this.#unsampled.length > 0;
    if (this.#isSampling) this.#deps.clock.after(SAMPLE_INTERVAL_MS, this.#tick);
  };

  #sample(reader: Reader): void {
    const { socket, holder } = reader;
    const pendingBytes = socket.writableLength;
    if (socket.destroyed || (reader.isWhole && pendingBytes === 0)) return this.#remove(reader);
    const retainedBytes = (holder.retainedBytes ?? 0) + this.#shareOf(holder.retainedFiles ?? []);
    const finiteBytes = Math.min(
      (socket.unsharedBytes ?? pendingBytes) + (holder.resultBytes ?? 0),
      this.#unreservedBytes * BUFFER_RATIO,
    );
    const cappedBytes = socket instanceof Socket ? Math.max(pendingBytes, finiteBytes) : finiteBytes;
    const outputBytes = Math.max(cappedBytes, this.#bufferBytes(holder.buffer ?? null));
    if (!this.#freeScrapes.has(reader))
      this.#charge(reader, reservationOf(reader), Math.ceil(retainedBytes + outputBytes));
    // Engines write only after the socket has drained, so more written bytes mean that the client has read.
    const writtenBytes = pendingBytes === 0 ? 0 : socket.bytesWritten;
    if (pendingBytes === 0 || writtenBytes !== reader.writtenBytes) reader.unreadSinceMs = this.#nowMs;
    reader.writtenBytes = writtenBytes;
    if (reader.heldBytes === 0) reader.holdingSinceMs = this.#nowMs;
    if (this.#nowMs - reader.unreadSinceMs >= UNREAD_MAX_MS) this.#drop(reader, "timed-out");
    else if (retainedBytes > this.#unreservedBytes) this.#drop(reader, "dropped");
  }

  /**
   * Returns the bytes of these files that are charged to one reader. Until a pass has counted a file's
   * readers, the first reader is charged its whole size.
   */
  #shareOf(files: readonly NodeExtern[]): number {
    const { current, previous } = this.#sharers;
    let sizeBytes = 0;
    for (const file of files) {
      const { modifiedIndex } = file;
      const position = (current.get(modifiedIndex) ?? 0) + 1;
      const count = previous.get(modifiedIndex) ?? 1;
      current.set(modifiedIndex, position);
      if (position <= count) sizeBytes += storedBytes(storedValueOf(file) ?? "") / count;
    }
    return sizeBytes;
  }

  #bufferBytes(buffer: WholeBody | null): number {
    if (buffer === null) return 0;
    let sizeBytes = 0;
    for (const chunk of typeof buffer === "string" || buffer instanceof Uint8Array ? [buffer] : buffer) {
      if (typeof chunk === "string" || !this.#counted.has(chunk)) sizeBytes += chunk.length;
      if (typeof chunk !== "string") this.#counted.add(chunk);
    }
    return Math.min(sizeBytes, this.#unreservedBytes * BUFFER_RATIO);
  }

  /**
   * Drops readers until the others fit: those of the caller that holds the most first, and among them the stalled and
   * then the most expensive ones.
   */
  #shed(): void {
    const byCaller = this.#heldByCaller;
    byCaller.clear();
    for (const { caller, heldBytes } of this.#readers.values())
      if (heldBytes > 0) byCaller.set(caller, (byCaller.get(caller) ?? 0) + heldBytes);
    for (const reader of this.#readers.values()) {
      if (this.#heldBytes <= this.#unreservedBytes * OVERLOAD.ratio) break;
      if (this.#freeScrapes.has(reader)) continue;
      if (this.#nowMs - reader.unreadSinceMs >= OVERLOAD.unreadMs && isUnread(reader))
        this.#drop(reader, "dropped");
    }
    const graceStartMs = this.#nowMs - GRACE_MS;
    const rank = (reader: Reader): number =>
      reader.heldBytes + (reader.unreadSinceMs <= graceStartMs ? this.#heldBytes : 0);
    const slow = [...this.#readers.values()].filter(
      (reader) => reader.heldBytes > 0 && reader.holdingSinceMs <= graceStartMs,
    );
    let limitBytes = this.#unreservedBytes;
    slow.sort((a, b) => byCaller.get(b.caller)! - byCaller.get(a.caller)! || rank(b) - rank(a));
    for (const reader of slow) {
      if (this.#heldBytes <= limitBytes) return;
      const isFinite = reader.isWhole || reader.holder.resultBytes !== undefined;
      const isDraining = isFinite && reader.unreadSinceMs > graceStartMs;
      if (isDraining && this.#heldBytes <= this.#unreservedBytes * DRAINING_RATIO)
        limitBytes += reader.heldBytes;
      else this.#drop(reader, "dropped");
    }
  }

  #drop(reader: Reader, action: "dropped" | "timed-out"): void {
    this.#deps.metrics.readersDropped++;
    this.#warn(reader, action);
    this.#remove(reader);
    reader.socket.destroy();
  }

  #warn({ socket }: Reader, action: string): void {
    const { clock, logger, limitBytes, metrics } = this.#deps;
    if (this.#isLogMuted) return;
    this.#isLogMuted = true;
    clock.after(LOG_INTERVAL_MS, () => (this.#isLogMuted = false));
    logger.warn("rejected or disconnected a reader to limit memory", {
      code: "reader-limited",
      action,
      remote: socket.remoteAddress ?? "",
      usedBytes: metrics.readerBytes,
      limitBytes,
    });
  }
}

/** Whether the client has read none of its pending output since the last sample. */
function isUnread({ socket, writtenBytes }: Reader): boolean {
  return socket.writableLength > 0 && socket.bytesWritten === writtenBytes;
}

function outputOf({ output, socket }: EngineRequest): ReaderOutput | null {
  return output ?? (socket instanceof Socket ? socket : null);
}

function reservationOf({ holder, urlBytes }: Reader, addedBytes: number = 0): number {
  const reservedBytes = (holder.reservedBytes ?? 0) + addedBytes;
  return reservedBytes === 0 ? 0 : Math.max(0, Math.ceil(reservedBytes) + urlBytes - FREE_RESERVED_BYTES);
}

/** Counts one byte per character, which avoids scanning the strings. */
function lengthOf(body: WholeBody): number {
  if (typeof body === "string" || body instanceof Uint8Array) return body.length;
  return body.reduce((sum, chunk) => sum + chunk.length, 0);
}
