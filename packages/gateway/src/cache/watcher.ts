// Keeps the mirror in sync with etcd: loads all keys once, then follows a single watch across reconnects.

import { setImmediate as nextIteration, setTimeout as delay } from "node:timers/promises";
import type { Logger } from "@kv/server";
import type { EtcdClient } from "../etcd/client.ts";
import { RpcError } from "../etcd/errors.ts";
import type { Gate } from "../cutover.ts";
import type { WatchEvent, WatchResponse } from "../etcd/messages.ts";
import type { Layout } from "../layout.ts";
import { limitSilence, markBacklogEnd } from "./backlog.ts";
import { loadWithHistory } from "./load.ts";
import type { Mirror } from "./mirror.ts";
import { PageSize } from "./page-size.ts";
import type { RevisionWaiter } from "./revision-waiter.ts";
import { RevisionTooLargeError, wholeRevisions } from "./whole-revisions.ts";
import type { EtcdErrorLog } from "../checks/write-errors.ts";

/**
 * Revisions applied per event-loop iteration. A client watcher's queue holds only 100 events, and other
 * requests need time too.
 */
const SLICE_REVISIONS = 50;

/** Client watchers woken per event-loop iteration. */
const WAKEUPS_PER_ITERATION = 256;

/**
 * The most revisions that etcd replays in one watch response. For each response it scans all later revisions.
 */
const WATCH_BATCH_MAX = 1_000;

/**
 * The lag at which the gateway reloads instead of replaying. etcd blocks writes while it scans: this many
 * revisions take seconds, and half a million take minutes.
 */
const FAR_BEHIND_REVISIONS = 20_000;

/**
 * Bytes of history that a load replays at most. Beyond that the gateway loads the current revision instead, and
 * clients that watch from an earlier index get error 401.
 */
const REPLAY_BYTES_MAX = 16 * 1024 * 1024;

/**
 * The minimum time between restarts of a stalled watch. It doubles each time, because etcd may scan its
 * history for minutes.
 */
const WATCH_RESTART_BACKOFF_MS = 10_000;

const RETRY_DELAY_MS = 100;
const RETRY_DELAY_MAX_MS = 2_000;

export interface MirrorWatcherDeps {
  readonly client: Pick<EtcdClient, "clusterChanges" | "range" | "txn" | "watch">;
  readonly layout: Layout;
  readonly mirror: Mirror;
  readonly gate: Gate;
  readonly revisions: RevisionWaiter;
  readonly errorLog: EtcdErrorLog;
  readonly logger: Logger;
}

interface LastChange {
  readonly key: Uint8Array;
  readonly value: Buffer;
  readonly isDelete: boolean;
  readonly revision: number;
}

/** Applies etcd's changes to the mirror until it is closed. */
export class MirrorWatcher {
  /** Whether a watch is open. */
  isAlive = false;
  readonly #deps: MirrorWatcherDeps;
  readonly #closing = new AbortController();
  /** Aborts the watch while it is waiting for a response. Null at other times. */
  #idleWatch: AbortController | null = null;
  #lastDataAtMs = 0;
  #restartBackoff = { spanMs: WATCH_RESTART_BACKOFF_MS, untilMs: 0, seen: 0 };
  /** Why etcd last rejected the watch, or "" if a watch has been open since. */
  #lastCancelReason = "";
  #appliedSinceYield = 0;
  readonly #pageSize = new PageSize();
  /** The last change applied to the mirror, or null if there was none since the last load. */
  #last: LastChange | null = null;
  /** Identify the cluster that was loaded, and the raft term that its watch last reported. */
  #clusterChanges = 0;
  #raftTerm = 0;
  /** The revision of the last progress notification. The gateway's range has no unseen changes up to it. */
  #progressRevision = 0;
  /** Whether the watch has reached etcd's current revision since the last load. */
  #hasCaughtUp = false;
  /** What is left of `REPLAY_BYTES_MAX`. */
  #replayBytesLeft = 0;
  /** The watch requests fragments until the mirror has reached this revision. */
  #backlogEnd = 0;

  constructor(deps: MirrorWatcherDeps) {
    this.#deps = deps;
    deps.revisions.onMissingEvent = (sinceMs) => this.#restartStalledWatch(sinceMs);
  }

  /**
   * Loads all keys. With `hasHistory`, loads an older revision so that the watch replays recent events.
   * Otherwise loads the current revision and ends client watches.
   *
   * @throws {RpcError}
   */
  async load({
    hasHistory,
    hasDiverged = !hasHistory,
  }: {
    hasHistory: boolean;
    hasDiverged?: boolean;
  }): Promise<void> {
    const { client, layout, mirror, gate, revisions } = this.#deps;
    const seen = hasHistory ? revisions.revision : Number.POSITIVE_INFINITY;
    // read before loading, so that the next watch notices a change during the load
    const { clusterChanges } = client;
    const snapshot = await loadWithHistory(client, layout, { seen, pageSize: this.#pageSize });
    this.#backlogEnd = hasHistory ? await markBacklogEnd(client, layout, snapshot.revision) : 0;
    mirror.adopt(snapshot, { hasDiverged });
    this.#last = null;
    this.#clusterChanges = clusterChanges;
    this.#raftTerm = 0;
    this.#progressRevision = 0;
    this.#hasCaughtUp = false;
    this.#replayBytesLeft = hasHistory ? REPLAY_BYTES_MAX : Number.POSITIVE_INFINITY;
    gate.follow(mirror.controlKeys);
  }

  /** Whether the mirror follows the cluster that the client is connected to. */
  get isFollowing(): boolean {
    const { client, mirror } = this.#deps;
    return this.isAlive && !mirror.isOutdated && client.clusterChanges === this.#clusterChanges;
  }

  /** Watches etcd from the loaded revision. Resolves after `close`. */
  async run(): Promise<void> {
    let delayMs = RETRY_DELAY_MS;
    while (!this.#closing.signal.aborted) {
      const before = this.#deps.revisions.revision;
      try {
        if (await this.#watch().catch((error: unknown) => this.#reloadIfTooLarge(error))) continue;
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        if (this.isAlive)
          this.#deps.logger.warn("etcd watch closed; reconnecting", {
            code: "etcd-watch-closed",
            reason: error.message,
          });
      }
      this.isAlive = false;
      if (this.#deps.revisions.revision !== before) delayMs = RETRY_DELAY_MS;
      await delay(delayMs, undefined, { signal: this.#closing.signal }).catch(() => {}); // aborted by close
      delayMs = Math.min(2 * delayMs, RETRY_DELAY_MAX_MS);
    }
  }

  close(): void {
    this.#closing.abort();
  }

  /**
   * Restarts a watch that misses known events. `etcd grpc-proxy` keeps a watch open after its upstream has
   * ended, or while it waits for a revision from before a restore.
   */
  #restartStalledWatch(sinceMs: number): void {
    const { logger, revisions } = this.#deps;
    if (!this.isAlive || this.#idleWatch === null) return;
    if (this.#lastDataAtMs >= sinceMs) return; // a large response on a slow link
    const isAgain = this.#restartBackoff.seen === revisions.revision;
    if (isAgain && performance.now() < this.#restartBackoff.untilMs) return;
    const spanMs = isAgain ? 2 * this.#restartBackoff.spanMs : WATCH_RESTART_BACKOFF_MS;
    this.#restartBackoff = { spanMs, untilMs: performance.now() + spanMs, seen: revisions.revision };
    logger.warn("etcd watch stalled; reconnecting", {
      code: "etcd-watch-stalled",
      revision: revisions.revision,
    });
    this.isAlive = false;
    this.#idleWatch.abort();
  }

  /** Opens a watch and yields its responses without duplicate events. */
  async *#responses(fragment: boolean): AsyncGenerator<WatchResponse, void, void> {
    const { client, layout, revisions } = this.#deps;
    const watch = new AbortController();
    const signal = AbortSignal.any([this.#closing.signal, watch.signal]);
    this.#idleWatch = null;
    const onBytes = (): void => void (this.#lastDataAtMs = performance.now());
    const isSilentSince = (sinceMs: number): boolean =>
      this.#idleWatch === watch && this.#lastDataAtMs < sinceMs;
    const abandonReplay = (): void => {
      this.#replayBytesLeft = -1;
      watch.abort();
    };
    const stopTimer = fragment ? limitSilence(isSilentSince, abandonReplay) : null;
    const fragments = client.watch({ ...layout.all, fragment }, revisions.revision + 1, signal, onBytes);
    try {
      for await (const response of wholeRevisions(fragments)) {
        this.#idleWatch = null;
        // A member that has just caught up from a snapshot sends events from before the start revision.
        const isOld = ({ kv }: WatchEvent): boolean => kv.modRevision <= revisions.revision;
        const [first] = response.events;
        if (first === undefined || !isOld(first)) yield response;
        else if (!response.events.every(isOld))
          yield { ...response, events: response.events.filter((event) => !isOld(event)) };
        this.#idleWatch = watch;
      }
    } finally {
      stopTimer?.();
    }
  }

  /** Runs one watch until it ends. Returns true if the next one can start immediately. */
  async #watch(): Promise<boolean> {
    const { mirror, revisions, logger } = this.#deps;
    let isBehind = false;
    /** Events of the current response, over all its fragments. */
    let batchEvents = 0;
    const isFragmented = revisions.revision < this.#backlogEnd;
    for await (const response of this.#responses(isFragmented)) {
      if (response.canceled) {
        await this.#canceled(response);
        return false;
      }
      const history = response.created ? await this.#checkHistory() : "same";
      if (history === "compacted") {
        // If the compaction revision equals the start revision, etcd 3.4 accepts the watch but omits the
        // deletes at that revision.
        await this.#compacted(revisions.revision + 1);
        return false;
      }
      if (history === "other") {
        logger.warn("etcd was restored or replaced; reloading", {
          code: "etcd-restored",
          revision: revisions.revision,
        });
        // Load without history: clients must not see events from before the restore, and must re-read.
        await this.load({ hasHistory: false });
        return true;
      }
      this.isAlive = true;
      this.#raftTerm = response.header.raftTerm;
      this.#lastCancelReason = "";
      batchEvents += response.events.length;
      // A backlog that built up during the load does not count, because reloading would take just as long.
      isBehind = this.#hasCaughtUp && isFarBehind(response, batchEvents);
      if (!this.#hasCaughtUp)
        for (const { kv } of response.events) this.#replayBytesLeft -= kv.key.length + kv.value.length;
      if (isBehind || this.#replayBytesLeft < 0) break; // ends the watch so that etcd stops scanning
      if (!response.fragment) {
        // Only a partial batch proves that the watch is current. If etcd had to wait for the reader, a full
        // batch's header has the next revision instead of the current one.
        if (batchEvents > 0 && batchEvents < WATCH_BATCH_MAX) this.#hasCaughtUp = true;
        batchEvents = 0;
      }
      await this.#apply(response.events);
      if (response.events.length === 0 && !response.created)
        this.#progressRevision = response.header.revision;
      if (mirror.isOutdated) {
        logger.notice("keys were migrated; reloading");
        await this.load({ hasHistory: true });
        return true;
      }
      if (isFragmented && revisions.revision >= this.#backlogEnd) return true;
    }
    if (this.#replayBytesLeft < 0) {
      logger.notice("history is too large to replay; loading the current revision", {
        maxBytes: REPLAY_BYTES_MAX,
      });
      await this.load({ hasHistory: false, hasDiverged: false });
      return true;
    }
    if (!isBehind) return false;
    logger.warn("gateway is far behind etcd; reloading", {
      code: "gateway-lagging",
      revision: revisions.revision,
    });
    await this.load({ hasHistory: true });
    return true;
  }

  /** Skips changes that are too large for the gateway to apply or for etcd to send. Rethrows other errors. */
  async #reloadIfTooLarge(error: unknown): Promise<true> {
    if (!(error instanceof RevisionTooLargeError || (error instanceof RpcError && error.isMessageTooLarge)))
      throw error;
    this.#idleWatch = null;
    this.#deps.logger.warn("too many keys changed in etcd; reloading", {
      code: "gateway-lagging",
      revision: this.#deps.revisions.revision,
    });
    await this.load({ hasHistory: false, hasDiverged: false });
    return true;
  }

  /**
   * Checks that etcd still has the history that produced the mirror. Otherwise a watch from the next revision
   * would just wait for it. After a restore, operators often repeat the same writes, so a key can reach the
   * same revision through a different history.
   */
  async #checkHistory(): Promise<"same" | "other" | "compacted"> {
    const { client, layout, revisions } = this.#deps;
    if (client.clusterChanges !== this.#clusterChanges) return "other";
    const { revision } = revisions;
    const last = this.#last;
    try {
      const { header, kvs } = await client.range({ key: last?.key ?? layout.offset, end: null, revision });
      // Terms only increase, but restart in a restored cluster, which may keep its ID. The read was
      // linearizable, so this term is current.
      if (header.raftTerm < this.#raftTerm) return "other";
      const [kv] = kvs;
      if (last === null) return "same";
      const isSame = last.isDelete
        ? kv === undefined
        : kv?.modRevision === last.revision && last.value.equals(kv.value);
      return isSame ? "same" : "other";
    } catch (error) {
      if (error instanceof RpcError && error.isFutureRevision) return "other";
      if (error instanceof RpcError && error.isCompacted) return "compacted";
      throw error;
    }
  }

  async #canceled({ compactRevision, cancelReason }: WatchResponse): Promise<void> {
    const { client, layout, logger, errorLog } = this.#deps;
    if (compactRevision > 0) return this.#compacted(compactRevision);
    if (this.#lastCancelReason !== cancelReason)
      logger.warn("etcd rejected the watch", { code: "etcd-watch-rejected", reason: cancelReason });
    this.#lastCancelReason = cancelReason;
    // The token may be invalid, for example after an etcd restart. A read obtains a new one.
    try {
      await client.range({ key: layout.offset, end: null, countOnly: true });
    } catch (error) {
      errorLog.report(error);
      throw error;
    }
  }

  /** Recovers after etcd has compacted its history up to at least `compactRevision`. */
  async #compacted(compactRevision: number): Promise<void> {
    const { logger, mirror, revisions } = this.#deps;
    if (this.#progressRevision > revisions.revision && this.#progressRevision >= compactRevision) {
      // Only changes outside the gateway's range were compacted, so resume after them. Starting at the
      // compaction revision itself would miss its deletes.
      mirror.apply(this.#progressRevision, []);
      return;
    }
    logger.warn("etcd compacted unseen revisions; reloading", {
      code: "etcd-watch-compacted",
      revision: revisions.revision,
    });
    await this.load({ hasHistory: true });
  }

  /** Applies events to the mirror, one revision at a time. */
  async #apply(events: readonly WatchEvent[]): Promise<void> {
    const { mirror, gate } = this.#deps;
    let start = 0;
    while (start < events.length) {
      const revision = events[start]?.kv.modRevision ?? 0;
      let end = start + 1;
      while (events[end]?.kv.modRevision === revision) end++;
      mirror.apply(revision, start === 0 && end === events.length ? events : events.slice(start, end));
      // A switch to v2 takes effect immediately. A switch to v3 must wait for the reload.
      if (!mirror.isOutdated || mirror.controlKeys.servesV2) gate.follow(mirror.controlKeys);
      start = end;
      if (++this.#appliedSinceYield >= SLICE_REVISIONS) await this.#yieldToEventLoop();
    }
    const last = events.at(-1);
    // Copy the key and value, because views would retain the whole response.
    if (last === undefined) return;
    const { key, value, modRevision: revision } = last.kv;
    this.#last = { key: Buffer.from(key), value: Buffer.from(value), isDelete: last.isDelete, revision };
  }

  async #yieldToEventLoop(): Promise<void> {
    const { watchers } = this.#deps.mirror.store.stats();
    for (let woken = 0; woken <= watchers; woken += WAKEUPS_PER_ITERATION) await nextIteration();
    this.#appliedSinceYield = 0;
  }
}

/** Reports whether a large backlog follows this response. A partial batch is always the last of a replay. */
function isFarBehind({ header, events }: WatchResponse, batchEvents: number): boolean {
  const last = events.at(-1);
  if (last === undefined || batchEvents < WATCH_BATCH_MAX) return false;
  return header.revision - last.kv.modRevision > FAR_BEHIND_REVISIONS;
}
