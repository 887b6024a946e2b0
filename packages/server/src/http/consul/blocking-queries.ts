// Parks Consul's blocking queries until their keys change.
//
// A client gets its own index back for as long as its keys are unchanged, so that index becomes arbitrarily old. Queries
// for the same keys therefore share a tracker, which outlives them and knows since when the keys have been unchanged.
// Only a new tracker scans the history, and only once.

import { Feed, type WatchFilter } from "../../streams/feed.ts";
import type { LocalState, Outage } from "../../api/local-state.ts";
import type { LocalReads } from "../../streams/read-body.ts";

const OUTAGE_CHECK_MS = 250;

/** A tracker without queries is kept for a minute. Spring Cloud Consul pauses between its polls. */
const IDLE_CHECKS = 240;

/** Limits the trackers without queries, which the reader budget does not see, to about 2 MB. */
const IDLE_MAX = { count: 512, idUnits: 512 };

/** Events per slice of a scan, which take about a millisecond. */
const SLICE_EVENTS = 2_048;

/** One blocking query. */
export interface Wait {
  /** The client's index, at most the store's. */
  readonly since: number;
  readonly waitMs: number;
  /** Whether the query keeps waiting without a leader. */
  readonly stale: boolean;
  readonly signal: AbortSignal;
}

/** The blocking queries of one member. */
export class BlockingQueries {
  readonly #reads: LocalReads;
  readonly #shutdown: AbortSignal | undefined;
  readonly #trackers = new Map<string, Tracker>();
  /** The trackers without queries, oldest first, each with the check at which it expires. */
  readonly #idle = new Map<string, number>();
  readonly #onOutage = new Set<(outage: Outage) => void>();
  #checkCount = 0;
  #isChecking = false;

  constructor(reads: LocalReads, shutdown: AbortSignal | undefined) {
    this.#reads = reads;
    this.#shutdown = shutdown;
    shutdown?.addEventListener("abort", () => this.#reportOutage(), { once: true });
  }

  /** Returns the tracker of these keys. Call `release` afterwards. */
  acquire(id: string, filter: WatchFilter): Tracker {
    const tracker = this.#trackers.get(id) ?? new Tracker(id, filter, this.#reads);
    this.#trackers.set(id, tracker);
    this.#idle.delete(id);
    tracker.queryCount++;
    if (!this.#isChecking) this.#reads.local.clock.after(OUTAGE_CHECK_MS, this.#check);
    this.#isChecking = true;
    return tracker;
  }

  release(tracker: Tracker): void {
    if (--tracker.queryCount > 0) return;
    if (tracker.id.length > IDLE_MAX.idUnits) return this.#close(tracker.id);
    this.#idle.set(tracker.id, this.#checkCount + IDLE_CHECKS);
    const [oldest = ""] = this.#idle.keys();
    if (this.#idle.size > IDLE_MAX.count) this.#close(oldest);
  }

  /** Waits for a change, the timeout or a disconnect. Returns the outage instead if the client should fail over. */
  async wait(tracker: Tracker, { since, waitMs, stale, signal }: Wait): Promise<Outage | null> {
    await tracker.scanFrom(since, signal);
    if (signal.aborted || !tracker.isUnchangedSince(since)) return null;
    return new Promise((resolve) => {
      const finish = (outage: Outage | null): void => {
        cancelTimer();
        signal.removeEventListener("abort", wake);
        tracker.feed.subscribers.delete(subscriber);
        this.#onOutage.delete(onOutage);
        resolve(outage);
      };
      const wake = (): void => finish(null);
      const onOutage = (outage: Outage): void =>
        stale && outage === "no-leader" ? undefined : finish(outage);
      const subscriber = { wake, rewind: wake };
      const cancelTimer = this.#reads.local.clock.after(waitMs, wake);
      signal.addEventListener("abort", wake);
      tracker.feed.subscribers.add(subscriber);
      tracker.feed.quietPeriod();
      this.#onOutage.add(onOutage);
    });
  }

  #close(id: string): void {
    this.#trackers.get(id)?.feed.close();
    this.#trackers.delete(id);
    this.#idle.delete(id);
  }

  #reportOutage(): Outage | null {
    const outage = this.#shutdown?.aborted === true ? "stopping" : this.#reads.local.outage();
    if (outage !== null) for (const report of this.#onOutage) report(outage);
    return outage;
  }

  readonly #check = (): void => {
    this.#checkCount++;
    const isStopping = this.#reportOutage() === "stopping";
    for (const [id, expiry] of this.#idle) if (isStopping || expiry <= this.#checkCount) this.#close(id);
    this.#isChecking = this.#trackers.size > 0;
    if (this.#isChecking) this.#reads.local.clock.after(OUTAGE_CHECK_MS, this.#check);
  };
}

/** Knows since which index a set of keys has been unchanged. */
export class Tracker {
  readonly id: string;
  /** Its `lastMatch` moves back while a scan finds no change. */
  readonly feed: Feed;
  queryCount: number = 0;
  readonly #reads: LocalReads;
  /** The index at which the unscanned history ends, or null once a scan has found a change. */
  #unscannedThrough: number | null;

  constructor(id: string, filter: WatchFilter, reads: LocalReads) {
    this.id = id;
    this.feed = new Feed(reads.local.store, filter);
    this.#reads = reads;
    this.#unscannedThrough = this.feed.lastMatch;
  }

  /** Whether no key has changed after this index. False if that is unknown; see `scanFrom`. */
  isUnchangedSince(index: number): boolean {
    return this.feed.lastMatch <= index;
  }

  /** Scans the history backwards, until it reaches `since`, a change or a gap, or until `signal` aborts. */
  async scanFrom(since: number, signal: AbortSignal): Promise<void> {
    const { local, pacer } = this.#reads;
    const isDue = (): boolean =>
      !signal.aborted && this.feed.lastMatch === this.#unscannedThrough && since < this.feed.lastMatch;
    while (isDue()) {
      await pacer.wait(""); // the queries of all callers share this scan
      if (isDue()) this.#scanSlice(local.store.changes, since);
    }
  }

  #scanSlice(changes: LocalState["store"]["changes"], since: number): void {
    const through = this.feed.lastMatch;
    const after = Math.max(since, through - SLICE_EVENTS, changes.startIndex - 1);
    let lastMatch = Math.min(after, through);
    for (const event of changes.from(after + 1)) {
      if (event.etcdIndex > through) break;
      if (this.feed.matches(event)) lastMatch = event.groupThrough;
    }
    this.feed.lastMatch = lastMatch;
    this.#unscannedThrough = lastMatch === after && after < through ? after : null;
  }
}
