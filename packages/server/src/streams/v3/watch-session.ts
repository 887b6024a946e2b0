// The protocol of one Watch call: it handles the client's requests in order, and sends the events of its watches.
// Responses follow etcd 3.5.16.

import { assert } from "@kv/shared/assert";
import { compareText } from "@kv/shared/byte-strings";
import type { KeyChange, KeyRange } from "@kv/store/internal";
import type { LocalState } from "../../api/local-state.ts";
import type { ResponseHeader } from "../../entries/v3/key-messages.ts";
import { DEFAULT_LIMITS } from "../../entries/v3/v3-limits.ts";
import type { WatchCreateRequest, WatchHead, WatchRequest } from "../../entries/v3/watch-messages.ts";
import type { StreamMetrics } from "../metrics.ts";
import { PROGRESS_INTERVAL_MS } from "../watch-stream.ts";
import type { RangeFeeds } from "./range-feeds.ts";
import { ITEM_WORK, sharedIdOf, type RevisionReader } from "./revision-reader.ts";
import { shareOf, STEP_BYTES, type Shared, type UnsentOutput } from "./unsent-output.ts";
import { Watch } from "./watch.ts";
import type { WatchCodec } from "./watch-codec.ts";

/** The ID of a response that is for no watch, or for all. */
const NO_WATCH = -1n;

/** The work of a pause in `RevisionGroup.changes`, of finding a range in a group, and of verifying credentials. */
const PAUSE_WORK = 131_072;
const SEARCH_WORK = 8_192;
const AUTH_WORK = 1_024;

/** A watch with a feed of its own takes 940 bytes of heap on Node.js 26. */
const WATCH_BYTES = 1_024;

/** The size limit of a protobuf message. */
const RESPONSE_MAX_BYTES = 2 ** 31 - 1_024;

/** etcd's shortest interval of progress notifications. */
const PROGRESS_INTERVAL_MIN_MS = 100;

const EMPTY_RANGE = "mvcc: watcher range is empty";
const DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream";
const BUDGET_FULL = "kv: the memory budget for watches is full: cancel unused watches, or use another member";
const TOO_LARGE = "kv: the events of one revision are larger than 2 GiB: set fragment";

/** Returns the reason why the caller may not watch a range, or null. */
export type Permissions = (range: KeyRange) => string | null;

/** The client's side of a call. */
export interface WatchOptions {
  /** After the last request, the call continues while it has a watch. It fails if the iterator throws. */
  readonly requests: AsyncIterable<readonly WatchRequest[]>;
  readonly codec: WatchCodec;
  /** Whether the call fails while the member has no leader. */
  readonly requiresLeader: boolean;
  /** Shortens the interval of progress notifications. It never grows, so that quiet watches stay in the change log. */
  readonly progressMs?: number | undefined;
  header(revision: number): ResponseHeader;
  /** Returns the revision of the latest Compact. */
  floor(): number;
  /** Called at the start, and after users or roles may have changed. The call fails if it rejects. */
  authorize(): Promise<Permissions>;
  /** Whether the call may reserve the memory of another watch. */
  mayReserve(sizeBytes: number): boolean;
}

/** What the sessions of one hub share. */
export interface SessionContext {
  readonly local: LocalState;
  readonly metrics: StreamMetrics;
  readonly feeds: RangeFeeds;
  readonly reader: RevisionReader;
  readonly unsent: UnsentOutput;
}

interface Owner {
  wake(): void;
  fail(error: unknown): void;
}

/** Yields bytes to send, null where it may pause, and "idle" to wait for `Owner.wake`. The store changes in between. */
type Outputs = Generator<Uint8Array | null | "idle", void, void>;

/** Yields encoded events and pauses. Returns false if the change log has lost an event. */
type Events = Generator<Uint8Array | null, boolean, void>;

export class WatchSession {
  reservedBytes = 0;
  /** False while `run` is idle. */
  hasWork = true;
  readonly #options: WatchOptions;
  readonly #context: SessionContext;
  readonly #owner: Owner;
  readonly #input: AsyncIterator<readonly WatchRequest[]>;
  readonly #watches = new Map<bigint, Watch>();
  /** The watches that may have events to send, in the order of their turns. */
  readonly #lagging = new Set<Watch>();
  /** The watches whose start the store may not have reached yet. */
  readonly #early = new Set<Watch>();
  /** The rest of the latest batch, last request first. The next batch is read only after it. */
  #requests: WatchRequest[] = [];
  #isReading = false;
  #isInputEnded = false;
  /** The response in progress and its current event, if they are large. */
  #response: Shared | null = null;
  #event: Shared | null = null;
  #nextId = 0n;
  #isAuthorized = false;
  #isNotifyDue = false;
  #cancelTimer: (() => void) | null = null;

  constructor(options: WatchOptions, context: SessionContext, owner: Owner) {
    this.#options = options;
    this.#context = context;
    this.#owner = owner;
    this.#input = options.requests[Symbol.asyncIterator]();
  }

  get watchCount(): number {
    return this.#watches.size;
  }

  /** This call's share of the memory that the response in progress keeps alive. */
  get sendingBytes(): number {
    return Math.max(shareOf(this.#response), shareOf(this.#event));
  }

  /** Whether the call can never have another response. jetcd leaves such a call for each watcher that it closes. */
  get isFinished(): boolean {
    return !this.hasWork && this.#isInputEnded && this.#requests.length === 0 && this.#watches.size === 0;
  }

  reauthorize(): void {
    this.#isAuthorized = false;
    this.#wake();
  }

  /** Never returns. Each turn reads only revisions that the store had when the permissions were current. */
  *run(): Outputs {
    let permissions = yield* this.#authorize();
    // A new iterator for each turn would have to skip the deleted entries.
    let turns: Iterator<Watch, undefined> | null = null;
    for (; ; yield null) {
      if (this.#requests.length === 0) this.#maybeRead();
      if (!this.#isAuthorized) permissions = yield* this.#authorize();
      else if (this.#isNotifyDue) yield* this.#notify();
      else if (this.#requests.length > 0) yield* this.#handle(this.#requests.pop()!, permissions);
      else if (this.#lagging.size === 0) yield this.#idle();
      // Requests and watches alternate, so that neither starves the other.
      if (!this.#isAuthorized || this.#lagging.size === 0) turns = null;
      else
        yield* this.#serve(
          turns?.next().value ?? (turns = this.#lagging.values()).next().value!,
          this.#index,
        );
    }
  }

  /** Replaces `run` after the call has ended. */
  *release(): Outputs {
    this.#cancelTimer?.();
    this.#requests = [];
    this.#endResponse();
    for (const watch of this.#watches.values()) {
      this.#remove(watch);
      yield null;
    }
  }

  get #index(): number {
    return this.#context.local.store.index;
  }

  #idle(): "idle" {
    this.hasWork = false;
    return "idle";
  }

  #wake(): void {
    this.hasWork = true;
    this.#owner.wake();
  }

  readonly #onWake = (watch: Watch): void => {
    this.#lagging.add(watch);
    this.#wake();
  };

  #maybeRead(): void {
    if (this.#isReading) return;
    this.#isReading = true;
    const onBatch = (batch: IteratorResult<readonly WatchRequest[]>): void => {
      if (batch.done === true) this.#isInputEnded = true;
      else this.#requests = batch.value.toReversed();
      this.#isReading = this.#isInputEnded;
      this.#wake();
    };
    this.#input.next().then(onBatch, (error: unknown) => this.#owner.fail(error));
  }

  /** Cancels the watches that the caller may no longer have. */
  *#authorize(): Generator<Uint8Array | null | "idle", Permissions, void> {
    const results: Permissions[] = [];
    const onResult = (result: Permissions): void => {
      results.push(result);
      this.#wake();
    };
    this.#isAuthorized = true;
    this.#context.reader.work += AUTH_WORK;
    this.#options.authorize().then(onResult, (error: unknown) => this.#owner.fail(error));
    while (results[0] === undefined) yield this.#idle();
    const [permissions] = results;
    for (const watch of this.#watches.values()) {
      const cancelReason = permissions(watch.request);
      this.#context.reader.work += ITEM_WORK;
      yield cancelReason === null ? null : this.#cancel(watch, this.#index, { cancelReason });
    }
    return permissions;
  }

  *#handle(
    { createRequest, cancelRequest, progressRequest }: WatchRequest,
    permissions: Permissions,
  ): Outputs {
    this.#context.reader.work += ITEM_WORK;
    const canceled = cancelRequest && this.#watches.get(cancelRequest.watchId);
    if (createRequest) yield this.#create({ ...createRequest, key: createRequest.key || "\0" }, permissions);
    else if (canceled) yield this.#cancel(canceled, this.#index, {});
    else if (progressRequest) yield* this.#progress();
  }

  #create(request: WatchCreateRequest, permissions: Permissions): Uint8Array {
    const { feeds, metrics, reader } = this.#context;
    const { key, rangeEnd, watchId } = request;
    const reject = (cancelReason: string): Uint8Array =>
      this.#head(this.#index, { watchId: NO_WATCH, created: true, canceled: true, cancelReason });
    const denial = permissions(request);
    if (denial !== null) return reject(denial);
    if (rangeEnd !== "" && rangeEnd !== "\0" && compareText(key, rangeEnd) >= 0) return reject(EMPTY_RANGE);
    if (watchId !== 0n && this.#watches.has(watchId)) return reject(DUPLICATE_ID);
    if (!this.#options.mayReserve(costOf(request))) return reject(BUDGET_FULL);
    if (watchId === 0n) while (this.#watches.has(this.#nextId)) this.#nextId++;
    const position = { index: this.#index, floor: this.#options.floor() };
    const watch = new Watch(watchId || this.#nextId++, request, feeds, position, this.#onWake);
    this.#watches.set(watch.id, watch);
    this.reservedBytes += costOf(request);
    metrics.v3Watches++;
    reader.work += 4 * ITEM_WORK;
    if (!watch.maybeRest(this.#index)) this.#lagging.add(watch);
    if (watch.cursor > this.#index) this.#early.add(watch);
    if (request.progressNotify) this.#cancelTimer ??= this.#scheduleTick();
    return this.#head(this.#index, { watchId: watch.id, created: true });
  }

  #cancel(watch: Watch, revision: number, fields: Partial<WatchHead>): Uint8Array {
    this.#remove(watch);
    return this.#head(revision, { ...fields, watchId: watch.id, canceled: true });
  }

  /** As in etcd, the header of this response has no revision. */
  #compact(watch: Watch, compactRevision: number): Uint8Array {
    this.#context.metrics.gaps++;
    return this.#cancel(watch, 0, { compactRevision });
  }

  #remove(watch: Watch): void {
    const { feeds, metrics, reader } = this.#context;
    feeds.unsubscribe(watch.feed, watch);
    this.#watches.delete(watch.id);
    this.#lagging.delete(watch);
    this.#early.delete(watch);
    this.reservedBytes -= costOf(watch.request);
    metrics.v3Watches--;
    reader.work += 2 * ITEM_WORK;
  }

  /** Sends all events through the current revision and no later ones, and then that revision. */
  *#progress(): Outputs {
    const revision = this.#index;
    for (const watch of Array.from(this.#lagging))
      while (this.#lagging.has(watch) && (watch.cursor < revision || watch.isRewound)) {
        yield* this.#serve(watch, revision);
        yield null;
      }
    // A client resumes all its watches after this revision, so a lagging member would make it repeat events.
    for (const watch of this.#early) {
      if (watch.request.startRevision > revision + 1) return;
      this.#early.delete(watch);
    }
    if (this.#watches.size > 0 && revision <= this.#index) yield this.#head(revision, { watchId: NO_WATCH });
  }

  #scheduleTick(): () => void {
    const { progressMs = PROGRESS_INTERVAL_MS } = this.#options;
    const delayMs = Math.max(PROGRESS_INTERVAL_MIN_MS, Math.min(progressMs, PROGRESS_INTERVAL_MS));
    return this.#context.local.clock.after(delayMs, this.#tick);
  }

  readonly #tick = (): void => {
    this.#cancelTimer = this.#scheduleTick();
    this.#isNotifyDue = true;
    this.#wake();
  };

  /** Sends the periodic progress notifications. One before a watch's start would make a client resume too early. */
  *#notify(): Outputs {
    this.#isNotifyDue = false;
    for (const watch of this.#watches.values()) {
      const isDue = watch.request.progressNotify && watch.isIdle && !this.#lagging.has(watch);
      watch.isIdle = true;
      this.#context.reader.work += ITEM_WORK >> 4;
      yield isDue && watch.cursor <= this.#index ? this.#head(this.#index, { watchId: watch.id }) : null;
    }
  }

  /** Sends the next batch of a lagging watch, through the revision `last` at most. */
  *#serve(watch: Watch, last: number): Outputs {
    const { startIndex } = this.#context.local.store.changes;
    const { reader } = this.#context;
    reader.work += ITEM_WORK;
    if (watch.isCompacted) return yield this.#compact(watch, watch.floor);
    // A client that waits only for a delete has no event to resume from, however often its keys are written.
    if (
      watch.skipsPuts &&
      watch.cursor + 1 < startIndex &&
      !reader.hasLostDelete(watch.feed.bounds, watch.cursor)
    )
      watch.cursor = startIndex - 1;
    if (watch.isRewound) yield this.#compact(watch, this.#index + 1);
    else if (watch.maybeRest(this.#index) || watch.cursor >= last) yield null;
    else if (watch.cursor + 1 < startIndex) yield* this.#skipEvicted(watch);
    else yield* this.#sendBatch(watch, last);
    if (this.#lagging.delete(watch) && !watch.maybeRest(this.#index)) this.#lagging.add(watch);
  }

  /** Moves a watch into the change log, or cancels it if one of its events may be lost. */
  *#skipEvicted(watch: Watch): Outputs {
    const { reader, local } = this.#context;
    const { after, through, lastChanges } = yield* reader.findQuiet(watch.feed, watch.cursor);
    if (watch.isRewound) return;
    const changes = after <= watch.cursor ? [] : lastChanges;
    if (changes === null || (watch.request.prevKv && changes.some(({ kv }) => kv.createRevision !== after))) {
      yield this.#compact(watch, local.store.changes.startIndex);
      return;
    }
    watch.cursor = through;
    watch.maybeRest(this.#index);
    yield* this.#send(watch, after, changes[0], () => this.#events(watch, changes.values(), false));
  }

  *#sendBatch(watch: Watch, last: number): Outputs {
    const { reader } = this.#context;
    const { bounds, lastMatch } = watch.feed;
    const from = watch.cursor + 1;
    const batch = reader.read(bounds, from, Math.min(last, lastMatch));
    const { through, changes, group } = batch;
    // Some clients resume after the header's revision, so it is the current one only if no event is left.
    const ownRevision = changes.findLast((change) => watch.accepts(change))?.kv.modRevision ?? through;
    const revision = watch.isReplaying && through >= lastMatch ? last : ownRevision;
    watch.cursor = through;
    watch.maybeRest(this.#index);
    const events = (): Events =>
      this.#events(watch, group?.changes(bounds) ?? changes.values(), group === null);
    if (changes.length === 1 && !watch.request.fragment) yield* this.#sendOne(watch, revision, changes[0]!);
    else yield* this.#send(watch, revision, changes[0], events);
    if (group === null || watch.isRewound || !this.#watches.has(watch.id)) return;
    reader.work += SEARCH_WORK;
    reader.keep(from, batch);
  }

  /** Sends a response with one event, as a write to many watches causes. It needs no measuring pass. */
  *#sendOne(watch: Watch, revision: number, change: KeyChange): Outputs {
    if (!watch.accepts(change)) return;
    const { codec } = this.#options;
    const event = this.#encode(watch, change, true);
    watch.isIdle = false;
    yield this.#head(revision, { watchId: watch.id }, event.length);
    yield codec.separatorBytes === 0 ? event : event.subarray(codec.separatorBytes);
    if (codec.tail.length > 0) yield codec.tail;
    this.#endResponse();
  }

  /** Returns the bytes of an event, and holds them until the next event or the end of the response. */
  #encode({ request, isRewound, floor }: Watch, change: KeyChange, isShared: boolean): Uint8Array {
    const { reader, unsent } = this.#context;
    const { codec } = this.#options;
    // The previous value at the floor belongs to a compacted revision.
    const hasPrevious = request.prevKv && change.kv.modRevision > floor;
    // The revisions of a rewound watch may belong to other events by now.
    const id = isRewound ? null : sharedIdOf(change, codec, hasPrevious);
    const bytes =
      (id === null ? undefined : unsent.find(id)) ?? reader.encode(change, codec, hasPrevious, isShared);
    const previous = this.#event;
    this.#event = id === null ? null : unsent.hold(id, bytes);
    unsent.release(previous);
    return bytes;
  }

  #endResponse(): void {
    this.#context.unsent.release(this.#response);
    this.#context.unsent.release(this.#event);
    this.#response = this.#event = null;
  }

  *#events(
    watch: Watch,
    changes: Iterator<KeyChange | null, boolean | undefined>,
    isShared: boolean,
  ): Events {
    const { reader } = this.#context;
    for (let step = changes.next(); ; step = changes.next()) {
      if (step.done === true) return step.value !== false;
      reader.work += step.value === null ? PAUSE_WORK : ITEM_WORK >> 3;
      yield step.value !== null && watch.accepts(step.value)
        ? this.#encode(watch, step.value, isShared)
        : null;
    }
  }

  /**
   * Sends one response, or its fragments. A first pass measures them, so a large one is never in memory. Responses of
   * the same size that start with the same change count as one. `first` is undefined for a large revision.
   */
  *#send(watch: Watch, revision: number, first: KeyChange | undefined, eventsOf: () => Events): Outputs {
    const { separatorBytes, tail } = this.#options.codec;
    const limitBytes = watch.request.fragment ? DEFAULT_LIMITS.messageBytes - 64 : Number.POSITIVE_INFINITY;
    const sizes: number[] = [];
    let events = eventsOf();
    let step = events.next();
    for (; step.done !== true; yield null, step = events.next()) {
      if (step.value === null) continue;
      if (sizes.length === 0 || sizes.at(-1)! + step.value.length >= limitBytes) sizes.push(0);
      sizes[sizes.length - 1]! += step.value.length;
    }
    const totalBytes = sizes.reduce((sum, sizeBytes) => sum + sizeBytes, 0);
    if (totalBytes > STEP_BYTES.crowded) {
      const { modRevision, key } = first?.kv ?? { modRevision: watch.cursor, key: watch.request.key };
      this.#response = this.#context.unsent.hold(`response ${modRevision} ${totalBytes} ${key}`, totalBytes);
    }
    if (!step.value) yield this.#compact(watch, watch.cursor + 1);
    else if (sizes[0]! > RESPONSE_MAX_BYTES)
      yield this.#cancel(watch, this.#index, { cancelReason: TOO_LARGE });
    else {
      events = eventsOf();
      for (const [at, sizeBytes] of sizes.entries()) {
        watch.isIdle = false;
        yield this.#head(revision, { watchId: watch.id, fragment: at < sizes.length - 1 }, sizeBytes);
        for (let leftBytes = sizeBytes; leftBytes > 0;) {
          const { value } = events.next();
          assert(typeof value !== "boolean", "both passes yield the same events");
          yield leftBytes === sizeBytes ? (value?.subarray(separatorBytes) ?? null) : value;
          leftBytes -= value?.length ?? 0;
        }
        yield tail;
      }
    }
    this.#endResponse();
  }

  #head(revision: number, fields: Partial<WatchHead>, eventBytes: number = 0): Uint8Array {
    this.#context.reader.work += 3 * ITEM_WORK;
    return this.#options.codec.head({ header: this.#options.header(revision), ...fields }, eventBytes);
  }
}

/** The request and the feed may each have a copy of the range, at two bytes per character. */
function costOf({ key, rangeEnd }: KeyRange): number {
  return WATCH_BYTES + 4 * (key.length + (rangeEnd || key).length);
}
