// One watch stream: a cursor in the change log that produces Server-Sent Events at its reader's pace. It queues no
// events, so a slow reader costs no memory, and gets a gap only if the log has evicted one of its events or has
// dropped their large values. Hot path.

import { eventBytes, findQuietPaths, type Search } from "@kv/store/internal";
import { WATCHER_BYTES, type MemoryHolder } from "../memory/memory-holder.ts";
import type { Batch, BatchReader } from "./batch-reader.ts";
import { chunksOf } from "./chunks.ts";
import type { Feed, QuietPeriod, Subscriber } from "./feed.ts";
import { FRAME_END, WAITING, type CloseReason, type Frames } from "./frames.ts";
import { InitialState } from "./initial-state.ts";
import type { ListingSlots, SlotHolder } from "./listing-slots.ts";
import type { LocalState, Outage } from "../api/local-state.ts";
import type { StreamMetrics } from "./metrics.ts";
import { SEARCH_ITEM_WORK } from "./shared-search.ts";
import type { ScheduledStream, StreamScheduler } from "./stream-scheduler.ts";

/** How often a stream without events reports its position. */
export const PROGRESS_INTERVAL_MS = 5_000;

/** One chunk of a transfer, in the units of `BatchReader.work`. It takes up to a millisecond. */
const TRANSFER_WORK = 16_384;

/** One step of a search for evicted events. */
const SEARCH_WORK = 65_536;

type Chunk = string | Uint8Array;
type Next = IteratorResult<Chunk, undefined>;

const END: Next = { done: true, value: undefined };

/** Where a stream starts, and what it sends. */
export interface StreamOptions {
  /** See `SlotHolder`. */
  readonly caller?: string;
  /** The first index to send, or 0 for the next one. */
  readonly from: number;
  /** The ID of the last event that the client received, which overrides `from`, or "". */
  readonly lastEventId: string;
  /** Sends the whole state at the start, unless the stream resumes, and instead of each gap. */
  readonly initial: boolean;
  /** A stream that starts at or before this index gets a gap through it. Default: 0. */
  readonly hiddenThrough?: number;
  /** Checks the permissions again. Resolves with the reason to close the stream, or null. Never rejects. */
  readonly authorize: () => Promise<CloseReason | null>;
}

/** What the streams of one hub share. */
export interface StreamContext {
  readonly local: LocalState;
  readonly slots: ListingSlots;
  readonly metrics: StreamMetrics;
  readonly frames: Frames;
  readonly batches: BatchReader;
  readonly scheduler: StreamScheduler;
  /** Unregisters a closed stream. */
  remove(stream: WatchStream, feed: Feed): void;
}

/** The body of a watch response. Calls of `next` must not overlap. */
export class WatchStream
  implements AsyncIterableIterator<Chunk, undefined>, Subscriber, ScheduledStream, SlotHolder, MemoryHolder
{
  readonly #feed: Feed;
  readonly #options: StreamOptions;
  readonly #context: StreamContext;
  /** Every matching event up to this index has been sent, or is in `#transfer`. */
  #cursor: number;
  /** Set while the stream has caught up with its feed. */
  #quiet: QuietPeriod | null = null;
  /** `unknown`: the client's position is not in this store's history. `reset`: the client needs the whole state. */
  #position: "known" | "unknown" | "reset" = "known";
  /** A `progress` is due once the cursor reaches this index. */
  #progressAt: number;
  /** The remaining chunks of a large group or of `#state`. */
  #transfer: Iterator<string, void> | null = null;
  /** Set while the stream finds out whether the log has evicted one of its events. */
  #search: Search | null = null;
  #state: InitialState | null = null;
  /** The size of the large group in `#transfer`. */
  #groupBytes = 0;
  #isMidFrame = false;
  #isScheduled = false;
  /** `stale`: the accounts have changed since the last check began. Only a `current` stream sends events. */
  #access: "current" | "stale" | "checking" = "current";
  /** The frames left to send after `close`, or null while the stream is open. */
  #last: string[] | null = null;
  #resolve: ((next: Next) => void) | null = null;
  #cancelTimer: () => void;

  constructor(feed: Feed, options: StreamOptions, context: StreamContext) {
    const { index } = context.local.store;
    const { from, lastEventId, initial } = options;
    this.#feed = feed;
    this.#options = options;
    this.#context = context;
    const cursor = lastEventId === "" ? (from === 0 ? index : from - 1) : context.frames.indexOf(lastEventId);
    if (cursor === null) this.#position = "unknown";
    else if (initial && from === 0 && lastEventId === "") this.#position = "reset";
    this.#cursor = cursor ?? index;
    this.#progressAt = index;
    this.#cancelTimer = context.local.clock.after(PROGRESS_INTERVAL_MS, () => void this.#tick());
    this.#maybeRest();
  }

  get caller(): string {
    return this.#options.caller ?? "";
  }

  get reservedBytes(): number {
    const { filter, subscribers } = this.#feed;
    return this.#last === null ? (filter.paths.length * WATCHER_BYTES) / subscribers.size : 0;
  }

  get retainedBytes(): number {
    const { startIndex, droppedThrough } = this.#context.local.store.changes;
    const isEvicted = this.#cursor < startIndex || this.#cursor <= droppedThrough;
    return this.#state?.retainedBytes ?? (isEvicted ? this.#groupBytes : 0);
  }

  get retainedFiles(): MemoryHolder["retainedFiles"] {
    return this.#state?.retainedFiles;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<Next> {
    if (this.#last !== null) return Promise.resolve(this.#takeLast());
    return new Promise((resolve) => {
      this.#resolve = resolve;
      if (!this.#hasWork()) return;
      this.wake();
      this.#context.scheduler.hurry();
    });
  }

  return(): Promise<Next> {
    this.close("stopping");
    this.#last = [];
    return Promise.resolve(END);
  }

  /** Releases everything and ends the stream with a `closed` event. Idempotent. */
  close(reason: CloseReason): void {
    if (this.#last !== null) return;
    // A client discards an unterminated frame, whereas `closed` would complete it with truncated JSON.
    this.#last = this.#isMidFrame ? [] : [this.#context.frames.closed(reason)];
    this.#cancelTimer();
    this.#endTransfer();
    this.#context.remove(this, this.#feed);
    if (this.#resolve !== null) this.#settle(this.#takeLast());
  }

  wake(): void {
    if (this.#isScheduled || this.#resolve === null) return;
    this.#isScheduled = true;
    this.#context.scheduler.schedule(this);
  }

  reauthorize(): void {
    if (this.#access === "current") this.#context.local.clock.defer(() => void this.#check());
    this.#access = "stale";
  }

  rewind(): void {
    if (this.#position === "known") this.#position = "unknown";
    this.#context.batches.clear();
    this.wake();
  }

  onOutage(outage: Outage): void {
    this.close(outage);
  }

  granted(): void {
    this.wake();
  }

  timedOut(): void {
    this.close("slow-reader");
  }

  /** Does a bounded amount of work for the pending `next`. Returns the size of the chunk that it produced. */
  step(): number {
    this.#isScheduled = false;
    if (this.#resolve === null || this.#access !== "current") return 0;
    const chunk = this.#produce();
    if (chunk === null) return 0;
    if (chunk.length > 0) this.#settle({ done: false, value: chunk });
    else this.wake();
    return chunk.length;
  }

  #hasWork(): boolean {
    const isQuiet = this.#quiet?.through === Number.POSITIVE_INFINITY;
    const isProgressDue = this.#progressAt !== Number.POSITIVE_INFINITY;
    return !isQuiet || isProgressDue || this.#transfer !== null || this.#position !== "known";
  }

  /** Returns the next chunk, an empty one if there is more work, or null to wait. */
  #produce(): Chunk | null {
    const { local, frames } = this.#context;
    const { index, changes } = local.store;
    if (this.#transfer !== null) return this.#continueTransfer(this.#transfer);
    if (this.#position === "reset") return this.#reset();
    if (this.#position === "unknown") return this.#lose(1, index);
    const { hiddenThrough = 0 } = this.#options;
    if (this.#cursor < hiddenThrough)
      return this.#lose(this.#cursor + 1, Math.max(hiddenThrough, changes.startIndex - 1));
    if (this.#quiet !== null) this.#cursor = Math.max(this.#cursor, Math.min(this.#quiet.through, index));
    this.#maybeRest();
    if (this.#cursor >= this.#progressAt) {
      this.#progressAt = Number.POSITIVE_INFINITY;
      return this.#cursor > index ? WAITING : frames.progress(this.#cursor);
    }
    if (this.#quiet !== null) return this.#cursor < index ? "" : null;
    if (this.#cursor + 1 < changes.startIndex) return this.#skipEvicted();
    const batch = this.#nextBatch();
    return batch.isGap && this.#options.initial
      ? this.#lose(this.#cursor + 1, batch.through)
      : this.#send(batch);
  }

  /** Moves the cursor into the log, with a gap only if an event may be lost. */
  #skipEvicted(): Chunk | null {
    const { local, batches } = this.#context;
    const { filter, search } = this.#feed;
    this.#search ??= search.find(this.#cursor, findQuietPaths(local.store, filter, this.#cursor));
    const workLimit = batches.work + SEARCH_WORK;
    let step = this.#search.next();
    for (; step.done !== true; step = this.#search.next())
      if ((batches.work += SEARCH_ITEM_WORK * step.value) >= workLimit) return "";
    if (step.value.after > this.#cursor)
      return this.#lose(this.#cursor + 1, local.store.changes.startIndex - 1);
    this.#advance(step.value.through);
    return "";
  }

  #nextBatch(): Batch {
    return this.#context.batches.read(this.#feed, this.#cursor + 1);
  }

  #send({ through, bytes, largeGroup, isGap }: Batch): Uint8Array {
    const { frames, metrics } = this.#context;
    if (isGap) metrics.gaps++;
    for (const event of largeGroup) this.#groupBytes += eventBytes(event);
    if (largeGroup.length > 0) this.#transfer = chunksOf(frames.changesParts(through, largeGroup));
    this.#advance(through);
    return bytes;
  }

  #advance(index: number): void {
    this.#cursor = index;
    this.#search = null;
    this.#maybeRest();
  }

  #maybeRest(): void {
    this.#quiet = this.#cursor >= this.#feed.lastMatch ? this.#feed.quietPeriod() : null;
  }

  #lose(from: number, through: number): Chunk | null {
    this.#context.metrics.gaps++;
    if (this.#options.initial) return this.#reset();
    this.#position = "known";
    this.#progressAt = Math.min(this.#progressAt, this.#context.local.store.index);
    this.#advance(through);
    const gap = this.#context.frames.gap(from, through);
    // The next write may evict the oldest event again, so a stream that paused here would send nothing but gaps.
    return this.#quiet === null ? Buffer.concat([Buffer.from(gap), this.#send(this.#nextBatch())]) : gap;
  }

  #reset(): Chunk | null {
    const { local, frames, slots } = this.#context;
    const { index } = local.store;
    if (slots.isWaiting(this)) return this.#takeKeepalive();
    const state = new InitialState(local.store, this.#feed.filter);
    if (state.isLarge && !slots.acquire(this, state.walkBytes)) {
      this.#context.batches.work += TRANSFER_WORK;
      state.close();
      this.#position = "reset";
      return this.#takeKeepalive();
    }
    this.#position = "known";
    this.#progressAt = Number.POSITIVE_INFINITY;
    this.#advance(index);
    const chunks = chunksOf(frames.stateParts(index, state.nodes()));
    if (state.isSmall) {
      // Streams take turns, so thousands that connect together would otherwise all hold their copies.
      const all = [...chunks];
      this.#context.batches.work += all.length * TRANSFER_WORK;
      slots.release(this);
      return all.join("");
    }
    this.#state = state;
    this.#transfer = chunks;
    return this.#continueTransfer(chunks);
  }

  /** Sends a comment in place of a `progress` that is due. */
  #takeKeepalive(): Chunk | null {
    if (this.#progressAt === Number.POSITIVE_INFINITY) return null;
    this.#progressAt = Number.POSITIVE_INFINITY;
    return WAITING;
  }

  #continueTransfer(transfer: Iterator<string, void>): Chunk {
    const { done, value } = transfer.next();
    if (done === true) {
      this.#endTransfer();
      return "";
    }
    this.#context.slots.touch(this);
    this.#context.batches.work += TRANSFER_WORK;
    if (value !== "") this.#isMidFrame = !value.endsWith(FRAME_END);
    return value;
  }

  #endTransfer(): void {
    this.#transfer = null;
    this.#groupBytes = 0;
    this.#state?.close();
    this.#state = null;
    this.#context.slots.release(this);
  }

  async #check(): Promise<void> {
    while (this.#access === "stale" && this.#last === null) {
      this.#access = "checking";
      const reason = await this.#options.authorize();
      if (reason !== null) this.close(reason);
    }
    this.#access = "current";
    this.wake();
  }

  async #tick(): Promise<void> {
    const { clock, store } = this.#context.local;
    const reason = await this.#options.authorize();
    if (reason !== null) this.close(reason);
    if (this.#last !== null) return;
    this.#cancelTimer = clock.after(PROGRESS_INTERVAL_MS, () => void this.#tick());
    this.#progressAt = Math.min(this.#progressAt, store.index);
    this.wake();
  }

  #takeLast(): Next {
    const value = this.#last?.pop();
    return value === undefined ? END : { done: false, value };
  }

  #settle(next: Next): void {
    const resolve = this.#resolve;
    this.#resolve = null;
    resolve?.(next);
  }
}
