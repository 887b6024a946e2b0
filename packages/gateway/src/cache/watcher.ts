// Keeps the mirror like etcd: reads everything once, then follows one watch, over any number of connections.

import { setImmediate as nextTurn, setTimeout as delay } from "node:timers/promises";
import type { Logger } from "@kv/server";
import type { EtcdClient } from "./etcd/client.ts";
import { RpcError } from "./etcd/errors.ts";
import type { Gate } from "./gate.ts";
import type { WatchEvent, WatchResponse } from "./etcd/messages.ts";
import type { Layout } from "./layout.ts";
import { loadWithHistory } from "./load.ts";
import type { Mirror } from "./mirror.ts";
import { PageSize } from "./page-size.ts";
import type { Progress } from "./progress.ts";
import type { Refusals } from "./refusals.ts";

/** Revisions applied in one turn of the event loop: a watcher's queue holds 100 events, and others want to be served. */
const SLICE_REVISIONS = 50;

/** Watchers that are woken in one turn. */
const WOKEN_PER_TURN = 256;

/** Changed revisions that etcd repeats in one answer at most. For each such answer it looks through all that follow. */
const REPEATED_MAX = 1_000;

/** etcd lets nobody write while it looks: it repeats so many within seconds, and half a million within minutes. */
const FAR_BEHIND_REVISIONS = 20_000;

/** At least so long between two watches that are given up, and twice as long each time: etcd may look through its history for minutes. */
const PATIENCE_MS = 10_000;

const PAUSE_MS = 100;
const PAUSE_MAX_MS = 2_000;

export interface FollowerDeps {
  readonly client: Pick<EtcdClient, "clusterChanges" | "range" | "watch">;
  readonly layout: Layout;
  readonly mirror: Mirror;
  readonly gate: Gate;
  readonly progress: Progress;
  readonly refusals: Refusals;
  readonly logger: Logger;
}

interface LastChange {
  readonly key: Uint8Array;
  readonly value: Buffer;
  readonly isDelete: boolean;
  readonly revision: number;
}

/** Follows etcd until it is closed. */
export class Follower {
  /** A watch is open. */
  isAlive = false;
  readonly #deps: FollowerDeps;
  readonly #closing = new AbortController();
  /** Ends the watch whose next answer is waited for; null: none is. */
  #waitedFor: AbortController | null = null;
  #heardAtMs = 0;
  #patience = { spanMs: PATIENCE_MS, untilMs: 0, seen: 0 };
  /** Why the last watch was refused; "" since one was open. */
  #refusedFor = "";
  #appliedInTurn = 0;
  readonly #pageSize = new PageSize();
  /** The last change that the mirror has seen; null: none since it was given a picture of everything. */
  #last: LastChange | null = null;
  /** The cluster from which everything was read, and the term of its raft as the watch has last told it. */
  #clusterChanges = 0;
  #raftTerm = 0;
  /** How far etcd has come without another change here, as an empty answer has told. */
  #quietUntil = 0;
  /** The watch has come to the present since everything was read. */
  #hasCaughtUp = false;

  constructor(deps: FollowerDeps) {
    this.#deps = deps;
    deps.progress.onLost = (sinceMs) => this.#giveUpWatch(sinceMs);
  }

  /**
   * Reads everything. Without `hasHistory` as it is now, and clients' watches end; else some revisions back, from where the
   * watch leads on.
   *
   * @throws {RpcError}
   */
  async load({ hasHistory }: { readonly hasHistory: boolean }): Promise<void> {
    const { client, layout, mirror, gate, progress } = this.#deps;
    const seen = hasHistory ? progress.revision : Number.POSITIVE_INFINITY;
    const { clusterChanges } = client; // before it is read: one that comes meanwhile is noticed by the next watch
    const picture = await loadWithHistory(client, layout, { seen, pageSize: this.#pageSize });
    mirror.adopt(picture, { hasOtherPast: !hasHistory });
    this.#last = null;
    this.#clusterChanges = clusterChanges;
    this.#raftTerm = 0;
    this.#quietUntil = 0;
    this.#hasCaughtUp = false;
    gate.follow(mirror.notices);
  }

  /** Follows what happens after that. Resolves when it was closed. */
  async run(): Promise<void> {
    let pauseMs = PAUSE_MS;
    while (!this.#closing.signal.aborted) {
      const before = this.#deps.progress.revision;
      try {
        if (await this.#watch()) continue;
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        if (this.isAlive)
          this.#deps.logger.warn("the watch of etcd has ended; opening another", { reason: error.message });
      }
      this.isAlive = false;
      if (this.#deps.progress.revision !== before) pauseMs = PAUSE_MS;
      await delay(pauseMs, undefined, { signal: this.#closing.signal }).catch(() => {}); // closed: the loop ends
      pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS);
    }
  }

  close(): void {
    this.#closing.abort();
  }

  /** etcd's own gRPC proxy keeps a watch open that has ended behind it, or that waits for the revisions from before a restore. */
  #giveUpWatch(sinceMs: number): void {
    const { logger, progress } = this.#deps;
    if (!this.isAlive || this.#waitedFor === null) return;
    if (this.#heardAtMs >= sinceMs) return; // a long answer on a slow line
    const isAgain = this.#patience.seen === progress.revision;
    if (isAgain && performance.now() < this.#patience.untilMs) return;
    const spanMs = isAgain ? 2 * this.#patience.spanMs : PATIENCE_MS;
    this.#patience = { spanMs, untilMs: performance.now() + spanMs, seen: progress.revision };
    logger.warn("the watch of etcd does not bring what was written; opening another", {
      seen: progress.revision,
    });
    this.isAlive = false;
    this.#waitedFor.abort();
  }

  /** The answers of a new watch, each change once. */
  async *#responses(): AsyncGenerator<WatchResponse, void, void> {
    const { client, layout, progress } = this.#deps;
    const watch = new AbortController();
    const signal = AbortSignal.any([this.#closing.signal, watch.signal]);
    this.#waitedFor = null;
    const onBytes = (): void => void (this.#heardAtMs = performance.now());
    for await (const response of client.watch(layout.all, progress.revision + 1, signal, onBytes)) {
      this.#waitedFor = null;
      // A member that has just caught up by a snapshot tells of what was before the watch began.
      const isOld = ({ kv }: WatchEvent): boolean => kv.modRevision <= progress.revision;
      const [first] = response.events;
      if (first === undefined || !isOld(first)) yield response;
      else if (!response.events.every(isOld))
        yield { ...response, events: response.events.filter((event) => !isOld(event)) };
      this.#waitedFor = watch;
    }
  }

  /** true: another watch can begin at once. */
  async #watch(): Promise<boolean> {
    const { mirror, progress, logger } = this.#deps;
    let isBehind = false;
    for await (const response of this.#responses()) {
      if (response.canceled) {
        await this.#canceled(response);
        return false;
      }
      const past = response.created ? await this.#past() : "same";
      if (past === "compacted") {
        // Where it was compacted up to the revision at which a watch begins, etcd 3.4 takes the watch, and leaves out the removals there.
        await this.#compacted(progress.revision + 1);
        return false;
      }
      if (past === "other") {
        logger.warn(
          "etcd has gone back to an earlier state, as that of a snapshot: reading everything anew",
          {
            seen: progress.revision,
          },
        );
        // As it is now: clients must not see what was before that, and have to read again.
        await this.load({ hasHistory: false });
        return true;
      }
      this.isAlive = true;
      this.#raftTerm = response.header.raftTerm;
      this.#refusedFor = "";
      // Not after having read for so long that as much has happened meanwhile: reading again would take as long.
      isBehind = this.#hasCaughtUp && isFarBehind(response);
      if (isBehind) break; // ends the watch, so that etcd stops looking
      // A full answer does not say so: where it had to wait for its reader, etcd names the revision behind it as its own.
      if (response.events.length > 0 && response.events.length < REPEATED_MAX) this.#hasCaughtUp = true;
      await this.#apply(response.events);
      if (response.events.length === 0 && !response.created) this.#quietUntil = response.header.revision;
      if (!mirror.isOutdated) continue;
      logger.notice("keys or their indexes have been moved: reading everything anew");
      await this.load({ hasHistory: true });
      return true;
    }
    if (!isBehind) return false;
    logger.warn("this gateway is far behind etcd: reading everything anew", { seen: progress.revision });
    await this.load({ hasHistory: true });
    return true;
  }

  /**
   * Whether etcd still has the past that has led here: a watch from a later revision on would only wait for it. Who restores a
   * backup most often makes the same changes again, and the same key may have the same revision with another past.
   */
  async #past(): Promise<"same" | "other" | "compacted"> {
    const { client, layout, progress } = this.#deps;
    if (client.clusterChanges !== this.#clusterChanges) return "other";
    const { revision } = progress;
    const last = this.#last;
    try {
      const { header, kvs } = await client.range({ key: last?.key ?? layout.offset, end: null, revision });
      // Terms only grow, but begin anew with a restored cluster, whose id may be the old one. Who has answered has asked the leader.
      if (header.raftTerm < this.#raftTerm) return "other";
      const [kv] = kvs;
      if (last === null) return "same";
      const isSame = last.isDelete
        ? kv === undefined
        : kv?.modRevision === last.revision && last.value.equals(kv.value);
      return isSame ? "same" : "other";
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      if (error.isOfFuture) return "other";
      if (error.isCompacted) return "compacted";
      throw error;
    }
  }

  async #canceled({ compactRevision, cancelReason }: WatchResponse): Promise<void> {
    const { client, layout, logger, refusals } = this.#deps;
    if (compactRevision > 0) {
      await this.#compacted(compactRevision);
      return;
    }
    if (this.#refusedFor !== cancelReason) logger.warn("etcd refuses the watch", { reason: cancelReason });
    this.#refusedFor = cancelReason;
    // A token may have ended, as when etcd was restarted. Reads get another one.
    try {
      await client.range({ key: layout.offset, end: null, countOnly: true });
    } catch (error) {
      refusals.tell(error);
      throw error;
    }
  }

  /** etcd has compacted its history up to `compactRevision` at least. */
  async #compacted(compactRevision: number): Promise<void> {
    const { logger, mirror, progress } = this.#deps;
    if (this.#quietUntil > progress.revision && this.#quietUntil >= compactRevision) {
      // Only changes of others are gone: the next watch begins behind them. Not at that revision: etcd tells no removals of it.
      mirror.apply(this.#quietUntil, []);
      return;
    }
    logger.warn("etcd has compacted what this gateway had not seen yet: reading everything anew", {
      seen: progress.revision,
    });
    await this.load({ hasHistory: true });
  }

  /** The changes of one revision come together. */
  async #apply(events: readonly WatchEvent[]): Promise<void> {
    const { mirror, gate } = this.#deps;
    let start = 0;
    while (start < events.length) {
      const revision = events[start]?.kv.modRevision ?? 0;
      let end = start + 1;
      while (events[end]?.kv.modRevision === revision) end++;
      mirror.apply(revision, start === 0 && end === events.length ? events : events.slice(start, end));
      // v2 has everything when a switch is told; here it has to be read first.
      if (!mirror.isOutdated || mirror.notices.servesV2) gate.follow(mirror.notices);
      start = end;
      if (++this.#appliedInTurn >= SLICE_REVISIONS) await this.#letOthersRun();
    }
    const last = events.at(-1);
    // A copy: what was received is large.
    if (last === undefined) return;
    const { key, value, modRevision: revision } = last.kv;
    this.#last = { key: Buffer.from(key), value: Buffer.from(value), isDelete: last.isDelete, revision };
  }

  async #letOthersRun(): Promise<void> {
    const { watchers } = this.#deps.mirror.store.stats();
    for (let woken = 0; woken <= watchers; woken += WOKEN_PER_TURN) await nextTurn();
    this.#appliedInTurn = 0;
  }
}

/** Whether very much follows what an answer of a watch repeats; one that is not full is the last that repeats anything. */
function isFarBehind({ header, events }: WatchResponse): boolean {
  const last = events.at(-1);
  if (last === undefined || events.length < REPEATED_MAX) return false;
  return header.revision - last.kv.modRevision > FAR_BEHIND_REVISIONS;
}
