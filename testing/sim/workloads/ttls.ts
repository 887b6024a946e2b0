// Keys with a TTL. It checks that they expire neither early nor, under a steady leader, late, within the
// injected clock skew.

import type { StoreEvent } from "@kv/store";
import { SYNC_INTERVAL_MS } from "../../../packages/server/src/config/config.ts";
import { EPOCH_MS } from "../environment/world.ts";
import type { Incarnation } from "../machine.ts";
import type { Outcome } from "./clients.ts";
import { filesOf, requestOf, type WorkloadContext } from "./context.ts";
import type { Attempt, Keys } from "./keys.ts";
import type { Replicas } from "./replicas.ts";

const KEY_COUNT = 3;
/** Clocks have a resolution of 1 ms. */
const ROUNDING_MS = 2;

/** Keys under /t. */
export class Ttls {
  readonly #context: WorkloadContext;
  readonly #keys: Keys;
  readonly #replicas: Replicas;

  constructor(context: WorkloadContext, keys: Keys, replicas: Replicas) {
    this.#context = context;
    this.#keys = keys;
    this.#replicas = replicas;
    context.log.onEvent((event) => this.#checkNotEarly(event));
  }

  /** Sets a key with a TTL, or refreshes its TTL. */
  async set(attempt: Attempt, isRefresh: boolean): Promise<Outcome<unknown>> {
    const { world, cluster, log } = this.#context;
    const { machine, variant } = attempt;
    const ttlMs = 1_000 * (1 + (variant % 4));
    // The HTTP handler computes the expiration from the member's wall clock.
    const expirationMs = Math.floor(world.nowMs + machine.clockOffsetMs) + ttlMs;
    const dueMs = world.nowMs + ttlMs;
    const request = requestOf("PUT", `/1/t/${variant % KEY_COUNT}`, {
      expiration: BigInt(EPOCH_MS + expirationMs) * 1_000_000n,
      ...(isRefresh ? { refresh: true, prevExist: true } : { val: `${log.nextValue()}` }),
    });
    const outcome = await this.#keys.send(attempt, request);
    if (outcome.kind !== "ok") return outcome;
    // A member whose clock is behind corrects the expiration, by no more than the clocks have differed.
    const storedMs = toMs(outcome.value.node.expiration ?? 0n);
    const { minMs, maxMs } = cluster.skew;
    if (storedMs < expirationMs || storedMs > dueMs + maxMs + (maxMs - minMs) + ROUNDING_MS)
      world.violate("ttl-changed", `${machine.name} stored ${storedMs} ms instead of ${expirationMs} ms`);
    return outcome;
  }

  /** Reads all keys from the leader. If it has been steady, a SYNC before the read has expired the overdue ones. */
  async checkOnTime(): Promise<Outcome<unknown>> {
    const { world, cluster } = this.#context;
    const machine = cluster.machine("leader");
    const syncedMs = world.nowMs - SYNC_INTERVAL_MS - ROUNDING_MS;
    // Unlike a read through ReadIndex, an entry follows the SYNC entries that are in flight.
    const request = requestOf("QGET", "/1/t", { quorum: true });
    const outcome = await this.#keys.send({ machine, timeoutMs: 1_000 }, request);
    if (outcome.kind !== "ok" || !this.#isSteady(outcome.from, syncedMs)) return outcome;
    world.count("expiryCheckedOnTime");
    for (const { key, expiration, modifiedIndex } of filesOf(outcome.value.node)) {
      // A write can be delayed until after its own expiration.
      if (modifiedIndex > this.#replicas.indexAt(syncedMs)) continue;
      if (toMs(expiration ?? 0n) < syncedMs + machine.clockOffsetMs)
        world.violate("ttl-late", `${key} was due at ${toMs(expiration ?? 0n)} ms`);
    }
    return outcome;
  }

  #isSteady(leader: Incarnation, sinceMs: number): boolean {
    return this.#replicas.isSteadyLeader(leader, sinceMs) && leader.machine.clockSetAtMs < sinceMs;
  }

  #checkNotEarly({ action, node, prevNode }: StoreEvent): void {
    const { world, cluster } = this.#context;
    if (action !== "expire" || !node.key.startsWith("/1/t/")) return;
    world.count("keyExpired");
    const expiration = prevNode?.expiration ?? null;
    if (expiration === null || toMs(expiration) > world.nowMs + cluster.skew.maxMs)
      world.violate("ttl-early", `${node.key} expired before ${expiration}`);
  }
}

/** Converts Unix nanoseconds to milliseconds since the start of the simulation. */
function toMs(nanos: bigint): number {
  return Number(nanos / 1_000_000n) - EPOCH_MS;
}
