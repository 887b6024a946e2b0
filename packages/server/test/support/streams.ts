// A store with a watch hub on a manual clock, and a reader for its streams.

import { Store } from "@kv/store";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { SseParser, type SseEvent } from "./sse.ts";
import { ListingSlots } from "../../src/streams/listing-slots.ts";
import type { LocalState, Outage } from "../../src/api/local-state.ts";
import { StreamMetrics } from "../../src/streams/metrics.ts";
import { StreamHub } from "../../src/streams/stream-hub.ts";
import type { StreamOptions } from "../../src/streams/watch-stream.ts";

/** The read side of a member. Its methods take keys without the namespace. */
export class TestMember implements LocalState {
  readonly store: Store = new Store({ namespaces: ["/1"], now: () => 0n });
  readonly clock: ManualClock = new ManualClock();
  readonly metrics: StreamMetrics = new StreamMetrics();
  readonly slots: ListingSlots = new ListingSlots(this.clock, this.metrics);
  readonly hub: StreamHub = new StreamHub({
    local: this,
    clusterId: "c1",
    slots: this.slots,
    metrics: this.metrics,
  });
  currentOutage: Outage | null = null;

  constructor(historyBytes: number = 0) {
    this.store.changes.favorSmallEvents();
    this.store.changes.limit(historyBytes);
  }

  outage(): Outage | null {
    return this.currentOutage;
  }

  set(key: string, value: string = "v"): void {
    this.store.set(`/1${key}`, { dir: false, value, expiration: null, refresh: false });
  }

  /** Sets `count` files in a directory. */
  fill(directory: string, count: number): void {
    for (let i = 0; i < count; i++) this.set(`${directory}/${String(i).padStart(6, "0")}`);
  }

  /** Sets the keys in one transaction. */
  setAll(keys: readonly string[], value: string = "v"): void {
    const write = { op: "set", value, ttl: 0, lease: null, recursive: false, owner: null } as const;
    const writes = keys.map((key) => ({ ...write, path: `/1${key}` }));
    this.store.transact({ checks: [], reads: [], writes, time: 0n });
  }

  delete(key: string): void {
    this.store.delete(`/1${key}`, { dir: true, recursive: true });
  }

  /** Installs a snapshot of another member. */
  restore(other: TestMember): void {
    const chunks: Uint8Array[] = [];
    for (const chunk of other.store.freezeWithLog().slices())
      if (chunk !== null) chunks.push(Buffer.from(chunk));
    this.store.recover(Buffer.concat(chunks));
  }

  watch(
    keys: readonly string[],
    options: Partial<StreamOptions & { recursive: boolean }> = {},
  ): StreamReader {
    const filter = { paths: keys.map((key) => `/1${key}`), recursive: options.recursive ?? true };
    const defaults = { from: 0, lastEventId: "", initial: false, authorize: () => Promise.resolve(null) };
    return new StreamReader(this.hub.open(filter, { ...defaults, ...options }));
  }
}

/** Reads a stream only on request, so that a test controls backpressure. */
export class StreamReader {
  readonly stream: AsyncIterator<string | Uint8Array>;
  readonly #parser = new SseParser();
  #queue: SseEvent[] = [];

  constructor(stream: AsyncIterable<string | Uint8Array>) {
    this.stream = stream[Symbol.asyncIterator]();
  }

  /** Returns the next event, or the event `end`. */
  async next(): Promise<SseEvent> {
    while (this.#queue.length === 0) {
      const { done, value } = await this.stream.next();
      if (done === true) return { event: "end", id: "", data: null };
      this.#queue = this.#parser.push(value).toReversed();
    }
    return this.#queue.pop()!;
  }

  /** Returns the events up to and including the next one of a type, or the end. */
  async until(type: string): Promise<SseEvent[]> {
    const events = [await this.next()];
    while (![type, "end"].includes(events.at(-1)!.event)) events.push(await this.next());
    return events;
  }
}

/** Describes an event as its type, its ID and its keys. */
export function brief({ event, id, data }: SseEvent): string {
  const nodes: { key: string }[] =
    data?.nodes ?? data?.events?.map(({ node }: { node: object }) => node) ?? [];
  return [event, id, ...nodes.map(({ key }) => key)].filter(Boolean).join(" ");
}
