// Keeps long polls from missing events that share an index. A long poll returns one event, and the client
// then polls from the next index. A v3 client can change several keys in one revision, for example when a
// lease expires, so the poller would miss all but the first. It gets error 401 instead, which makes v2
// clients re-read.
//
//   several events ─► empty response ─► client polls again: error 401 ─► client re-reads
//                                                                  └─► client keeps retrying: first event
//
// The empty response comes first because clients retry after one, which etcd also sends at times. They do not
// recognize an error in place of the event.

import {
  ErrorCode,
  EtcdError,
  type Store,
  type StoreEvent,
  type Watcher,
  type WatchOptions,
} from "@kv/store";

/**
 * Limits the shared indexes, to the size of the store's event history, and the late polls that are
 * remembered.
 */
const REMEMBERED_MAX = 1_000;

/**
 * How long a poll gets error 401, counted from the change or from the first late poll of a client that was
 * disconnected or busy. Some clients never re-read, and others poll from the same index again, so a permanent
 * error would block them forever.
 */
const INDEX_CLEARED_MS = 10_000;

/** Opens watches on a store in which several events can share an index. */
export class LongPolls {
  readonly #store: Pick<Store, "index" | "peekNode" | "watch">;
  /** Maps each shared index to the time at which it was applied. */
  readonly #shared = new Map<number, number>();
  /** Maps each late poll to the time at which it was first seen. */
  readonly #late = new Map<string, number>();
  #newest = 0;

  constructor(store: Pick<Store, "index" | "peekNode" | "watch">) {
    this.#store = store;
  }

  /** Records that several events share `index`, which must be the newest index. */
  share(index: number): void {
    this.#newest = index;
    this.#shared.set(index, performance.now());
    if (this.#shared.size <= REMEMBERED_MAX) return;
    const [oldest = index] = this.#shared.keys();
    this.#shared.delete(oldest);
  }

  /** Forgets all indexes after a reload. */
  clear(): void {
    this.#shared.clear();
    this.#late.clear();
    this.#newest = 0;
  }

  /**
   * Opens a watch like `Store.watch`. A poll without an index has no position to lose, so it always gets the
   * first event.
   *
   * @throws {EtcdError} 401
   */
  watch(path: string, options: WatchOptions): Watcher {
    const { recursive, stream } = options;
    const requested = Number(options.since);
    if (stream || requested === 0) return this.#store.watch(path, options);
    const since = this.#isCurrent(path, requested - 1) ? this.#store.index + 1 : requested;
    const error = since > this.#newest ? null : this.#sharedIndexError(path, { recursive, since });
    if (error !== null) throw error;
    const watcher = this.#store.watch(path, since === requested ? options : { ...options, since });
    if (watcher.ended) return watcher;
    return new LongPoll(
      watcher,
      ({ node: { modifiedIndex: index } }) =>
        this.#shared.has(index) && this.#sharedIndexError(path, { recursive, since: index }) !== null,
    );
  }

  /**
   * Reports whether `index` is the file's last change, so that the client has missed nothing even if the
   * history is shorter. The history starts after all migrated keys, and python-etcd's lock retries forever on
   * error 401.
   */
  #isCurrent(path: string, index: number): boolean {
    const node = this.#store.peekNode(path);
    return node !== null && node.children === null && node.modifiedIndex === index;
  }

  /**
   * Returns error 401 if the first matching event at or after `since` shares its index with another matching
   * event.
   */
  #sharedIndexError(
    path: string,
    { recursive, since }: Pick<WatchOptions, "recursive"> & { readonly since: number },
  ): EtcdError | null {
    let events: Watcher;
    try {
      events = this.#store.watch(path, { recursive, stream: true, since });
    } catch (error) {
      if (error instanceof EtcdError) return error; // evicted from the history
      throw error;
    }
    const [first, second] = [events.take(), events.take()];
    events.close();
    const index = first?.node.modifiedIndex;
    if (index === undefined || second?.node.modifiedIndex !== index) return null;
    const sharedAtMs = this.#shared.get(index) ?? Number.NEGATIVE_INFINITY;
    const isLate = performance.now() - sharedAtMs >= INDEX_CLEARED_MS;
    if (isLate && !this.#mayRejectLate(JSON.stringify([path, recursive, since]))) return null;
    const cause = `the requested history has been cleared [${index + 1}/${since}]`;
    return new EtcdError(ErrorCode.EventIndexCleared, cause, this.#store.index);
  }

  /** Reports whether a late poll is still within its period for error 401. */
  #mayRejectLate(watchKey: string): boolean {
    const now = performance.now();
    const firstMs = this.#late.get(watchKey) ?? now;
    this.#late.set(watchKey, firstMs);
    const [oldest = watchKey] = this.#late.keys();
    if (this.#late.size > REMEMBERED_MAX) this.#late.delete(oldest);
    return now - firstMs < INDEX_CLEARED_MS;
  }
}

/** A watcher for one event. It ends without the event if other matching events share its index. */
class LongPoll implements Watcher {
  readonly #watcher: Watcher;
  readonly #hasOthers: (event: StoreEvent) => boolean;

  constructor(watcher: Watcher, hasOthers: (event: StoreEvent) => boolean) {
    this.#watcher = watcher;
    this.#hasOthers = hasOthers;
  }

  get startIndex(): number {
    return this.#watcher.startIndex;
  }

  get ended(): boolean {
    return this.#watcher.ended;
  }

  get isOver(): boolean {
    return this.#watcher.isOver === true;
  }

  /** Suppresses error 401, even after a reload. The client gets it on its next poll. */
  get error(): EtcdError | null {
    const { error = null } = this.#watcher;
    return error?.errorCode === ErrorCode.EventIndexCleared ? null : error;
  }

  get onReady(): (() => void) | null {
    return this.#watcher.onReady;
  }

  set onReady(callback: (() => void) | null) {
    this.#watcher.onReady = callback;
  }

  /**
   * Must be called in a later event-loop iteration than the event, once its whole revision has been applied.
   */
  take(): StoreEvent | null {
    const event = this.#watcher.take();
    return event === null || this.#hasOthers(event) ? null : event;
  }

  close(): void {
    this.#watcher.close();
  }
}
