// Opens watch streams and schedules their work. Streams that have something to send are served in rounds, a few
// milliseconds per event-loop iteration. Events that arrive during a round form the batch of the next one, so the
// cost per event falls as the load grows. Hot path.

import { BatchReader } from "./batch-reader.ts";
import { Feed, type WatchFilter } from "./feed.ts";
import { Frames } from "./frames.ts";
import type { ListingSlots } from "./listing-slots.ts";
import type { LocalState } from "../api/local-state.ts";
import type { StreamMetrics } from "./metrics.ts";
import { WatchStream, type StreamContext, type StreamOptions } from "./watch-stream.ts";

/** Work per event-loop iteration, in the units of `BatchReader.work`: 512 small writes, or a few large ones. */
const SLICE_WORK = 262_144;

/** The work of one socket write, without its bytes. */
const WRITE_WORK = 512;

const OUTAGE_CHECK_MS = 250;

/** Dependencies of a `StreamHub`. */
export interface StreamHubDeps {
  readonly local: LocalState;
  readonly clusterId: string;
  readonly slots: ListingSlots;
  readonly metrics: StreamMetrics;
}

/** The watch streams of one server. It does not depend on HTTP, so that the simulator can use it. */
export class StreamHub {
  readonly #context: StreamContext;
  readonly #feeds = new Map<string, Feed>();
  readonly #streams = new Set<WatchStream>();
  /** The rest of the current round, last stream first. */
  #round: WatchStream[] = [];
  #nextRound: WatchStream[] = [];
  #isRunDue = false;
  #isHurrying = false;
  #isStopped = false;
  #cancelOutageCheck: (() => void) | null = null;

  constructor({ local, clusterId, slots, metrics }: StreamHubDeps) {
    const frames = new Frames(clusterId);
    const batches = new BatchReader(local.store.changes, frames);
    const schedule = (stream: WatchStream): void => {
      this.#nextRound.push(stream);
      this.#requestRun();
    };
    const remove = (stream: WatchStream, feed: Feed): void => this.#remove(stream, feed);
    this.#context = { local, slots, metrics, frames, batches, schedule, remove, hurry: () => this.#hurry() };
  }

  /** Opens a stream. The caller must iterate to its end or call `return`. */
  open(filter: WatchFilter, options: StreamOptions): WatchStream {
    const { local, metrics } = this.#context;
    const unique = { paths: [...new Set(filter.paths)].toSorted(), recursive: filter.recursive };
    const feed = this.#feeds.get(idOf(unique)) ?? new Feed(local.store, unique);
    const stream = new WatchStream(feed, options, this.#context);
    this.#feeds.set(idOf(unique), feed);
    feed.subscribers.add(stream);
    metrics.streams = this.#streams.add(stream).size;
    this.#cancelOutageCheck ??= local.clock.after(OUTAGE_CHECK_MS, this.#checkOutage);
    const outage = this.#isStopped ? "stopping" : local.outage();
    if (outage !== null) stream.close(outage);
    return stream;
  }

  /** Closes all open and future streams, so that their clients fail over. */
  stop(): void {
    this.#isStopped = true;
    for (const stream of this.#streams) stream.close("stopping");
  }

  #remove(stream: WatchStream, feed: Feed): void {
    this.#streams.delete(stream);
    this.#context.metrics.streams = this.#streams.size;
    feed.subscribers.delete(stream);
    if (feed.subscribers.size > 0) return;
    feed.close();
    this.#feeds.delete(idOf(feed.filter));
    if (this.#streams.size > 0) return;
    this.#context.batches.reset(); // without a feed, a rewind of the store would go unnoticed
    this.#cancelOutageCheck?.();
    this.#cancelOutageCheck = null;
  }

  readonly #checkOutage = (): void => {
    this.#cancelOutageCheck = this.#context.local.clock.after(OUTAGE_CHECK_MS, this.#checkOutage);
    const outage = this.#context.local.outage();
    if (outage !== null) for (const stream of this.#streams) stream.close(outage);
  };

  #requestRun(): void {
    if (this.#isRunDue) return;
    this.#isRunDue = true;
    this.#context.local.clock.defer(this.#run);
  }

  /** Without this, a stream would send one chunk per iteration, and fall behind writers that are faster. */
  #hurry(): void {
    if (this.#isHurrying || this.#context.batches.work >= SLICE_WORK) return;
    this.#isHurrying = true;
    queueMicrotask(() => {
      this.#isHurrying = false;
      this.#serve();
    });
  }

  readonly #run = (): void => {
    this.#isRunDue = false;
    this.#context.batches.work = 0;
    this.#serve();
    if (this.#round.length + this.#nextRound.length > 0) this.#requestRun();
  };

  #serve(): void {
    const { batches } = this.#context;
    if (this.#round.length === 0) [this.#round, this.#nextRound] = [this.#nextRound.toReversed(), []];
    while (batches.work < SLICE_WORK && this.#round.length > 0) {
      const sentBytes = this.#round.pop()?.step() ?? 0;
      if (sentBytes > 0) batches.work += WRITE_WORK + (sentBytes >> 6);
    }
    if (this.#round.length === 0) batches.clear();
  }
}

function idOf({ paths, recursive }: WatchFilter): string {
  return JSON.stringify([recursive, paths]);
}
