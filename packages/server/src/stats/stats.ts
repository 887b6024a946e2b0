// Records the transport's events, for this member and for each peer.

import type { NodeId } from "@kv/raft";
import type { PeerStats, SendingType } from "@kv/rafthttp";
import type { Clock } from "../runtime/clock.ts";
import type { FollowerStats, SelfStats } from "../api/server-api.ts";
import { FollowerRecorder } from "./followers.ts";
import {
  fastHistogram,
  networkHistogram,
  type PeerLinkStats,
  type PeerMetrics,
  type SentAppends,
} from "./metrics.ts";
import { SelfRecorder } from "./self.ts";

type Mutable<T> = { -readonly [Name in keyof T]: T[Name] };

/**
 * Collects the data for `/v2/stats` and `/metrics`. The `PeerStats` methods are on the hot path.
 */
export class Stats implements PeerStats {
  readonly #clock: Clock;
  readonly #self: SelfRecorder;
  readonly #followers = new PerPeer(() => new FollowerRecorder());
  readonly #links = new PerPeer(newLink);
  readonly #other = new PerPeer(() => ({ sentBytes: 0, receivedBytes: 0, failedCount: 0 }));
  readonly #sent = new PerPeer((to) => ({
    msgappv2: newSentAppends(to, "msgappv2"),
    message: newSentAppends(to, "message"),
    pipeline: newSentAppends(to, "pipeline"),
  }));
  /**
   * What each peer's wall clock read when the local monotonic clock was 0. Unlike a plain clock difference,
   * this stays valid when the local wall clock is adjusted.
   */
  readonly #clockStarts = new Map<NodeId, number>();

  constructor(name: string, id: NodeId, clock: Clock) {
    this.#clock = clock;
    this.#self = new SelfRecorder(name, id, clock.unixMs());
  }

  sentAppend(to: NodeId, sizeBytes: number): void {
    this.#links.of(to).sentBytes += sizeBytes;
    this.#self.sentAppend(sizeBytes, this.#clock.unixMs());
  }

  receivedAppend(from: NodeId, sizeBytes: number): void {
    this.#links.of(from).receivedBytes += sizeBytes;
    this.#self.receivedAppend(from, sizeBytes, this.#clock.unixMs());
  }

  followerSucceeded(id: NodeId, latencyMs: number, sendingType: SendingType): void {
    this.#sent.of(id)[sendingType].durations.observe(latencyMs / 1_000);
    this.#followers.of(id).succeeded(latencyMs);
  }

  followerFailed(id: NodeId, sendingType: SendingType): void {
    this.#sent.of(id)[sendingType].failedCount++;
    this.#followers.of(id).fail++;
  }

  sentOther(to: NodeId, sizeBytes: number): void {
    this.#other.of(to).sentBytes += sizeBytes;
  }

  receivedOther(from: NodeId, sizeBytes: number): void {
    this.#other.of(from).receivedBytes += sizeBytes;
  }

  failedOther(to: NodeId): void {
    this.#other.of(to).failedCount++;
  }

  probed(id: NodeId, roundTripMs: number, clockDifferenceMs: number): void {
    const link = this.#links.of(id);
    link.roundTrips.observe(roundTripMs / 1_000);
    link.roundTripMs = roundTripMs;
    link.clockDifferenceMs = clockDifferenceMs;
    // Count only the part that a delay cannot explain. Otherwise a slow probe would extend TTLs.
    const aheadMs = clockDifferenceMs - Math.floor(roundTripMs / 2);
    this.#clockStarts.set(id, this.#clock.unixMs() + aheadMs - this.#clock.now());
  }

  /** How far our clock lags behind all probed peers. 0 if it does not, or if none was probed. */
  get clockBehindMs(): number {
    if (this.#clockStarts.size === 0) return 0;
    const ownStart = this.#clock.unixMs() - this.#clock.now();
    return Math.max(0, Math.min(...this.#clockStarts.values()) - ownStart);
  }

  becameLeader(): void {
    this.#self.becameLeader(this.#clock.unixMs());
  }

  removeFollower(id: NodeId): void {
    this.#followers.delete(id);
    this.#links.delete(id);
    this.#other.delete(id);
    this.#clockStarts.delete(id);
  }

  self(): SelfStats {
    return this.#self.snapshot(this.#clock.unixMs());
  }

  followers(): ReadonlyMap<NodeId, FollowerStats> {
    const stats = new Map<NodeId, FollowerStats>();
    for (const [id, follower] of this.#followers)
      stats.set(id, { ...follower.snapshot(), roundTripMs: this.#links.of(id).roundTripMs });
    return stats;
  }

  /** Returns a shallow copy. The histogram is a live reference. */
  peer(id: NodeId): PeerLinkStats & Pick<PeerMetrics, "other"> {
    return { ...this.#links.of(id), other: { ...this.#other.of(id) } };
  }

  /** Returns a shallow copy for each peer and sending type. */
  sentAppends(): readonly SentAppends[] {
    const all = [...this.#sent.values()].flatMap((byType) => Object.values(byType));
    return all.map((sent) => ({ ...sent }));
  }
}

/** A map that creates a peer's entry on first use. */
class PerPeer<T> extends Map<NodeId, T> {
  readonly #create: (id: NodeId) => T;

  constructor(create: (id: NodeId) => T) {
    super();
    this.#create = create;
  }

  of(id: NodeId): T {
    let entry = this.get(id);
    if (entry === undefined) this.set(id, (entry = this.#create(id)));
    return entry;
  }
}

function newLink(id: NodeId): Mutable<PeerLinkStats> {
  const roundTrips = networkHistogram();
  return { id, roundTrips, roundTripMs: null, clockDifferenceMs: null, sentBytes: 0, receivedBytes: 0 };
}

function newSentAppends(to: NodeId, sendingType: SendingType): Mutable<SentAppends> {
  return { to, sendingType, durations: fastHistogram(), failedCount: 0 };
}
