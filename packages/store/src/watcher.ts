// A watcher is a bounded queue between the store, which never blocks, and one consumer.

import { valueLengthOf } from "./binary-extern.ts";
import type { EtcdError } from "./errors.ts";
import type { StoreEvent } from "./event.ts";
import type { WatchOptions } from "./options.ts";

/**
 * Live events that a watcher may queue before the next event closes it, unless its consumer calls `setDraining`.
 * etcd's channel has the same size.
 */
export const WATCHER_QUEUE_LIMIT = 100;

/** Bytes by which the queue may grow while its consumer is not draining, before the next event closes the watcher. */
const STALLED_LIMIT_BYTES = 16 * 1024 * 1024;

/** Bytes of live events that a watcher may queue even if its consumer is draining: about 200,000 small events. */
const BURST_LIMIT_BYTES = 64 * 1024 * 1024;

/** Estimated size of an event without its key and values. */
const EVENT_OVERHEAD_BYTES = 256;

/**
 * The consumer's side of a watch. Call `take` until it returns null, then stop if `ended` is true or wait for
 * `onReady`. Queued events remain available after the watch ends.
 */
export interface Watcher {
  /** The store index when the watch was created. */
  readonly startIndex: number;
  /** Returns the next event in index order, or null if the queue is empty. */
  take(): StoreEvent | null;
  /**
   * Whether the watch has ended: a one-shot watch fired, the queue overflowed, events were lost, or `close`
   * was called.
   */
  readonly ended: boolean;
  /** Whether the watch has ended without an `error` and its queue is empty. */
  readonly isOver?: boolean;
  /** Estimated memory of the queued events. */
  readonly queuedBytes?: number;
  /** Set if events after the queued ones were lost: to a snapshot, or to a burst far above the history's limit. */
  readonly error?: EtcdError | null;
  /**
   * Called synchronously during a write when an event is queued or the watch ends. It must not throw or write
   * to the store. It may take events, and close or start watches.
   */
  onReady: (() => void) | null;
  /**
   * If set, it receives live events in place of the queue, before their group is complete. It must not read or write
   * the store.
   *
   * @internal
   */
  onEvent?: ((event: StoreEvent) => void) | null;
  /**
   * Reports whether the consumer can pass events on (true) or is blocked by backpressure (false). The first call
   * replaces the limit of 100 events with limits in bytes: the queue may grow by 16 MiB while the consumer is blocked,
   * and may hold 64 MiB in total. A consumer that keeps up therefore survives bursts.
   */
  setDraining?(isDraining: boolean): void;
  /** Ends the watch and drops queued events. It is safe to call this twice. */
  close(): void;
}

/** The registry from which a watcher removes itself when it ends. */
export interface WatcherOwner {
  /** The memory of the events that have been queued since a consumer last took one. */
  burstBytes: number;
  remove(watcher: QueuedWatcher): void;
}

/** The store's side of a watcher. */
export class QueuedWatcher implements Watcher {
  readonly path: string;
  readonly recursive: boolean;
  readonly hidden: boolean;
  readonly stream: boolean;
  /** Events before this index are ignored. */
  readonly since: number;
  readonly startIndex: number;
  onReady: (() => void) | null = null;
  onEvent: ((event: StoreEvent) => void) | null = null;
  error: EtcdError | null = null;
  queuedBytes = 0;
  readonly #owner: WatcherOwner;
  #queue: (StoreEvent | undefined)[];
  /** The position in `#queue` of the next event to take. */
  #taken = 0;
  /** The number of queued events that came from the history. They do not count against the limit. */
  #backlog: number;
  /** Estimated size of the queued events after the backlog. */
  #liveBytes = 0;
  /** Bytes queued while the consumer was not draining, less what it has taken since. */
  #stalledBytes = 0;
  /** Null if the consumer does not report backpressure. */
  #isDraining: boolean | null = null;
  #ended = false;

  constructor(
    path: string,
    options: WatchOptions & { readonly since: number },
    startIndex: number,
    backlog: StoreEvent[],
    owner: WatcherOwner,
  ) {
    this.path = path;
    this.recursive = options.recursive;
    this.hidden = options.hidden === true;
    this.stream = options.stream;
    this.since = options.since;
    this.startIndex = startIndex;
    this.#queue = backlog;
    this.#backlog = backlog.length;
    for (const event of backlog) this.queuedBytes += sizeOf(event);
    this.#owner = owner;
    if (!this.stream && backlog.length > 0) this.#ended = true;
  }

  get ended(): boolean {
    return this.#ended;
  }

  get isOver(): boolean {
    return this.#ended && this.#taken === this.#queue.length && this.error === null;
  }

  take(): StoreEvent | null {
    const event = this.#queue[this.#taken];
    if (event === undefined) return null;
    this.#queue[this.#taken++] = undefined;
    this.#owner.burstBytes = 0;
    const sizeBytes = sizeOf(event);
    this.queuedBytes -= sizeBytes;
    if (this.#backlog > 0) this.#backlog--;
    else this.#liveBytes -= sizeBytes;
    this.#stalledBytes = Math.max(0, this.#stalledBytes - sizeBytes);
    // Compact only once half the queue is consumed. One v3 revision can delete very many keys, and copying
    // the queue every 100 events would be quadratic.
    if (this.#taken >= Math.min(this.#queue.length, Math.max(WATCHER_QUEUE_LIMIT, this.#queue.length / 2))) {
      this.#queue = this.#queue.slice(this.#taken);
      this.#taken = 0;
    }
    return event;
  }

  setDraining(isDraining: boolean): void {
    this.#isDraining = isDraining;
  }

  close(): void {
    this.onReady = null;
    this.discard();
  }

  /** The number of queued events after the backlog. */
  get liveCount(): number {
    return this.#queue.length - this.#taken - this.#backlog;
  }

  /** Ends the watch and drops its queue. */
  discard(): void {
    this.end();
    this.#queue = [];
    this.queuedBytes = 0;
    this.#taken = 0;
  }

  /**
   * Queues a live event, or ends the watch if its consumer is too slow. It never ends inside a group or between
   * events that share an index, because a client resuming at the next index would miss the rest.
   */
  offer(event: StoreEvent): void {
    if (this.#isFull() && this.#queue.at(-1)?.groupThrough !== event.groupThrough) {
      this.end();
      return;
    }
    const sizeBytes = sizeOf(event);
    this.#liveBytes += sizeBytes;
    this.queuedBytes += sizeBytes;
    if (this.#isDraining === false) this.#stalledBytes += sizeBytes;
    this.#queue.push(event);
    if (!this.stream) this.end();
  }

  #isFull(): boolean {
    if (this.#isDraining === null) return this.liveCount >= WATCHER_QUEUE_LIMIT;
    return this.#stalledBytes >= STALLED_LIMIT_BYTES || this.#liveBytes >= BURST_LIMIT_BYTES;
  }

  /** Queues the events that were missed while the store was replaced. The whole queue becomes backlog. */
  catchUp(events: readonly StoreEvent[]): void {
    for (const event of events) {
      this.#queue.push(event);
      this.queuedBytes += sizeOf(event);
    }
    this.#backlog = this.#queue.length - this.#taken;
    this.#liveBytes = 0;
    if (!this.stream && events.length > 0) this.end();
  }

  /** Ends the watch with an error because events were lost. */
  fail(error: EtcdError): void {
    this.error = error;
    this.end();
  }

  /** Stops accepting events. Queued events remain available. */
  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#owner.remove(this);
  }
}

/** Estimates the size of an event, counting one byte per character. */
function sizeOf({ node, prevNode }: StoreEvent): number {
  return EVENT_OVERHEAD_BYTES + node.key.length + valueLengthOf(node) + valueLengthOf(prevNode);
}
