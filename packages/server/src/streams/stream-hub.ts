// Opens the streams of /kv/watch, and gives those that watch the same keys one feed.

import { isMark } from "../api/apply-runs.ts";
import { BatchReader } from "./batch-reader.ts";
import { Feed, type WatchFilter } from "./feed.ts";
import { Frames } from "./frames.ts";
import type { ListingSlots } from "./listing-slots.ts";
import type { LocalState } from "../api/local-state.ts";
import type { StreamMetrics } from "./metrics.ts";
import { Reauthorizer } from "./reauthorizer.ts";
import { StreamScheduler } from "./stream-scheduler.ts";
import { WatchStream, type StreamContext, type StreamOptions } from "./watch-stream.ts";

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
  readonly #reauthorizer: Reauthorizer;

  constructor({ local, clusterId, slots, metrics }: StreamHubDeps) {
    const frames = new Frames(clusterId);
    const batches = new BatchReader(local.store.changes, frames);
    const scheduler = new StreamScheduler(local, batches);
    this.#reauthorizer = new Reauthorizer(local);
    const remove = (stream: WatchStream, feed: Feed): void => this.#remove(stream, feed);
    this.#context = { local, slots, metrics, frames, batches, scheduler, remove };
  }

  /** Opens a stream. The caller must iterate to its end or call `return`. */
  open(filter: WatchFilter, options: StreamOptions): WatchStream {
    const { local, metrics, scheduler } = this.#context;
    const unique = normalize(filter);
    const feed = this.#feeds.get(idOf(unique)) ?? new Feed(local.store, unique);
    const stream = new WatchStream(feed, options, this.#context);
    this.#feeds.set(idOf(unique), feed);
    feed.subscribers.add(stream);
    metrics.streams++;
    this.#reauthorizer.add(stream);
    scheduler.add(stream);
    return stream;
  }

  /** Closes all open and future streams, so that their clients fail over. */
  stop(): void {
    this.#context.scheduler.stop();
  }

  #remove(stream: WatchStream, feed: Feed): void {
    const { metrics, scheduler, batches } = this.#context;
    scheduler.delete(stream);
    this.#reauthorizer.delete(stream);
    metrics.streams--;
    feed.subscribers.delete(stream);
    if (feed.subscribers.size > 0) return;
    feed.close();
    this.#feeds.delete(idOf(feed.filter));
    if (scheduler.size === 0) batches.clear(); // without a feed, a rewind of the store would go unnoticed
  }
}

function normalize({ paths, recursive, hidden }: WatchFilter): WatchFilter {
  const filter = { paths: [...new Set(paths)].toSorted(), recursive };
  if (!recursive || hidden !== true) return filter;
  return { ...filter, hidden, accepts: ({ node }) => !isMark(node) || paths.includes(node.key) };
}

function idOf({ paths, recursive, hidden }: WatchFilter): string {
  return JSON.stringify([recursive, hidden, paths]);
}
