// Keeps what a page shows equal to the server's state, or reports that it may not be. A view reads its data, applies
// the stream's later events or polls, and reads again whenever the stream starts: after a gap, a reconnect or a change
// of permissions.

import { EtcdError, KvError } from "@kv/client";
import { batch, signal, untracked } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import type { KeyEvent } from "./messages.ts";

const POLL_MS = 2_000;
const REREAD_MS = 300;
/** Slow reads, such as those of a million keys, are followed by a pause this many times as long. */
const PAUSE_FACTOR = 10;
const PAUSE_MAX_MS = 15_000;
/** A read that events or the user have caused counts as ordinary latency for this long. */
const GRACE_MS = 500;
/** Bounds the memory that a hung read holds. */
const EARLY_EVENTS_MAX = 100_000;

/** How to read a view's data and keep it current. */
export interface Source<T> {
  /** `previous` is the data so far, unless the user has changed. */
  read(signal: AbortSignal, previous: T | null): Promise<T>;
  /** Omitted for state that changes without events. */
  readonly follow?: {
    /** Returns the store index at which the data was read. Without it, all events since the read began count. */
    indexOf?(data: T): number;
    /** Returns the data after later events, as a new object if it has changed, or null if it must be read again. */
    apply(data: T, events: readonly KeyEvent[]): T | null;
  };
  /** Whether the data can change without an event. Default: true. */
  isPolled?(): boolean;
  /** Replaces the pause between polls. */
  pauseMs?(): number;
}

/** The result of a view's reads. */
export interface ViewState<T> {
  /** Null before the first response, and if the server has rejected the read. It survives an outage. */
  readonly data: T | null;
  readonly error: KvError | null;
  /** When the last read returned, as a `performance.now()` timestamp. */
  readonly atMs: number;
}

const EMPTY = { data: null, error: null, atMs: 0 } as const;
const views = new Set<View<unknown>>();
/** The views have received every event up to this index. It is 0 without a stream, and null until one starts or fails. */
let position: number | null = null;

/** The number of views that may differ from the server's state. */
export const outdatedCount = signal(0);

/** One piece of the server's state, from `open` until `close`. */
export class View<T> {
  readonly state = signal<ViewState<T>>(EMPTY);
  #source: Source<T> | null = null;
  /** The read in flight, and the events that have arrived since it was sent. */
  #reading: { readonly scope: AbortController; readonly early: KeyEvent[] } | null = null;
  #lastRead = Promise.resolve();
  /** True if the data is known to need a read. */
  #isDue = false;
  /** True if the data may lack earlier events. Later ones are not applied to it, because they would hide the gap. */
  #hasGap = false;
  #isOutdated = false;
  /** The durations of the last two reads. The shorter one sets the pause, so that one stall does not. */
  #readsMs = [0, 0];
  #timer: ReturnType<typeof setTimeout> | undefined;
  #graceTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(source?: Source<T>) {
    if (source !== undefined) void this.open(source);
  }

  /** Starts reading `source`, and resolves like `reload`. The data of a previous source stays until then. */
  open(source: Source<T>): Promise<void> {
    this.#source = source;
    views.add(this);
    this.#isDue = true;
    return this.reload();
  }

  close(): void {
    this.#source = null;
    views.delete(this);
    this.#cancel();
    this.#setOutdated(false);
  }

  /** Reads again now, as after a write. It resolves when this read, or one that replaces it, has returned. */
  reload(): Promise<void> {
    this.#cancel();
    return (this.#lastRead = this.#read());
  }

  async #read(): Promise<void> {
    const source = this.#source;
    if (source === null) return;
    if (this.#isDue && this.state.peek() !== EMPTY) this.#startGrace();
    if (source.follow !== undefined && position === null) return;
    const [startMs, minimumIndex] = [performance.now(), position ?? 0];
    const { scope, early } = (this.#reading = { scope: new AbortController(), early: [] });
    try {
      const data = await untracked(() => source.read(scope.signal, this.state.peek().data));
      scope.signal.throwIfAborted();
      // A lagging member behind a load balancer lacks events that the view has already received.
      this.#isDue = this.#hasGap = (source.follow?.indexOf?.(data) ?? minimumIndex) < minimumIndex;
      this.state.value = { data: this.#applied(data, early), error: null, atMs: performance.now() };
    } catch (error) {
      if (scope.signal.aborted) return this.#lastRead;
      if (!(error instanceof KvError)) throw error;
      this.#isDue = !(error instanceof EtcdError) || error.isTemporary;
      if (this.#isDue) this.#setOutdated(true);
      this.state.value = { ...(this.#isDue ? this.state.peek() : EMPTY), error };
    }
    if (scope.signal.aborted) return; // a subscriber of the state has closed or reloaded the view
    this.#reading = null;
    this.#readsMs = [performance.now() - startMs, this.#readsMs[0] ?? 0];
    if (!this.#isDue) this.#setOutdated(false);
    this.#schedule();
  }

  /** Reads again because changes may have been missed. */
  invalidate(): void {
    // The first poll of a page that is still loading does not depend on the stream.
    if (this.#source?.follow === undefined && this.#reading !== null && this.state.peek() === EMPTY) return;
    this.#isDue = this.#hasGap = true;
    this.#setOutdated(true);
    void this.reload();
  }

  /** Applies the events that follow those of the previous call. */
  receive(events: readonly KeyEvent[]): void {
    if (this.#source?.follow === undefined) return;
    for (const event of events) this.#reading?.early.push(event);
    if ((this.#reading?.early.length ?? 0) > EARLY_EVENTS_MAX) this.invalidate();
    const [state, wasDue] = [this.state.peek(), this.#isDue];
    const data = state.data === null ? null : this.#applied(state.data, events);
    if (data !== state.data) this.state.value = { ...state, data };
    if (this.#isDue && !wasDue && this.#reading === null) this.#schedule();
  }

  #applied(data: T, events: readonly KeyEvent[]): T {
    if (this.#hasGap) return data;
    const follow = this.#source?.follow;
    const index = follow?.indexOf?.(data) ?? 0;
    const later = events.filter(({ node }) => node.modifiedIndex > index);
    const next = follow === undefined || later.length === 0 ? data : follow.apply(data, later);
    this.#isDue ||= next === null;
    return next ?? data;
  }

  #schedule(): void {
    if (this.#isDue) this.#startGrace();
    const minimumMs = this.#isDue && this.state.peek().error === null ? REREAD_MS : POLL_MS;
    const pauseMs = Math.max(minimumMs, Math.min(PAUSE_MAX_MS, Math.min(...this.#readsMs) * PAUSE_FACTOR));
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#poll(), this.#source?.pauseMs?.() ?? pauseMs);
  }

  #poll(): void {
    const isNeeded = this.#isDue || this.#source?.isPolled?.() !== false;
    if (isNeeded && document.hidden) this.#setOutdated(true);
    if (isNeeded && !document.hidden) void this.reload();
    else this.#schedule();
  }

  #cancel(): void {
    clearTimeout(this.#timer);
    this.#reading?.scope.abort();
    this.#lastRead = Promise.resolve();
    this.#reading = null;
  }

  #startGrace(): void {
    this.#graceTimer ??= setTimeout(() => this.#setOutdated(true), GRACE_MS);
  }

  #setOutdated(isOutdated: boolean): void {
    clearTimeout(this.#graceTimer);
    this.#graceTimer = undefined;
    if (isOutdated === this.#isOutdated) return;
    this.#isOutdated = isOutdated;
    outdatedCount.value = outdatedCount.peek() + (isOutdated ? 1 : -1);
  }
}

/** Makes all views read again. Every event after `index` follows. With null, the stream has yet to start. */
export function restartViews(index: number | null): void {
  position = index;
  invalidateViews();
}

/** Makes all views read again. */
export function invalidateViews(): void {
  batch(() => views.forEach((view) => view.invalidate()));
}

/** Lets the views read although no events arrive. */
export function continueWithoutStream(): void {
  if (position === null) restartViews(0);
  position = 0;
}

/** Delivers the stream's next events to all views. */
export function deliver(events: readonly KeyEvent[]): void {
  if (position !== null) position = events.at(-1)?.node.modifiedIndex ?? position;
  batch(() => views.forEach((view) => view.receive(events)));
}

/** Drops the data of all views, which the next user may not be allowed to read. */
export function clearViews(): void {
  batch(() => {
    for (const view of views) {
      view.state.value = EMPTY;
      void view.reload();
    }
  });
}

/** Opens a view while a component is mounted and `source` is not null. A new `id` means that the source has changed. */
export function useView<T>(
  id: string,
  source: Source<T> | null,
): ViewState<T> & { readonly reload: () => void } {
  const view = useMemo(() => new View<T>(), []);
  useEffect(() => () => view.close(), []);
  useEffect(() => void (source === null ? view.close() : view.open(source)), [id, source === null]);
  return { ...view.state.value, reload: () => void view.reload() };
}
