// Leases. It checks, in true time, that no lease expires before its TTL has passed since an acknowledged grant or
// renewal was sent, and that none lasts more than 1.5 s longer under a steady leader.

import type { Lease, StoreEvent } from "@kv/store";
import { LEASE_LIMITS } from "@kv/store/internal";
import { SYNC_INTERVAL_MS } from "../../../packages/server/src/config/config.ts";
import { KvErrorCode } from "../../../packages/server/src/errors/kv-error.ts";
import type { RequestContext } from "../../../packages/server/src/api/server-api.ts";
import type { EtcdServer } from "../../../packages/server/src/server.ts";
import type { Outcome } from "./clients.ts";
import { requestOf, type WorkloadContext } from "./context.ts";
import type { Attempt } from "./keys.ts";
import type { Replicas } from "./replicas.ts";
import { writeOf, type Transfers } from "./transfers.ts";

/** Ticks are whole milliseconds. */
const ROUNDING_MS = 2;
const GRACE_MS = LEASE_LIMITS.tickMs + SYNC_INTERVAL_MS + ROUNDING_MS;
/** Renewals and revocations choose among this many of the latest leases, most of which still exist. */
const RECENT_LEASES = 4;

/** What the clients know about a lease. */
interface Known {
  readonly id: string;
  /** The lease must exist until this time. */
  promisedUntilMs: number;
  /** The first time at which it was seen to be gone. */
  goneAtMs: number;
  /** Whether a client has tried to revoke it. */
  isRevoked: boolean;
}

/** Leases with keys under /l. */
export class Leases {
  readonly #context: WorkloadContext;
  readonly #transfers: Transfers;
  readonly #replicas: Replicas;
  readonly #known: Known[] = [];

  constructor(context: WorkloadContext, transfers: Transfers, replicas: Replicas) {
    this.#context = context;
    this.#transfers = transfers;
    this.#replicas = replicas;
    context.log.onEvent((event) => this.#observe(event));
  }

  /** Grants a lease and attaches two keys, which may be taken from another lease. */
  async grant(attempt: Attempt): Promise<Outcome<unknown>> {
    const { log } = this.#context;
    const { variant } = attempt;
    const outcome = await this.acquire(attempt, (server, context) =>
      server.leases.grant(1 + (variant % 3), null, context),
    );
    if (outcome.kind !== "ok") return outcome;
    const { id } = outcome.value;
    const paths = [`/1/l/${id}`, `/1/l/${variant % 5}`];
    return this.#transfers.commit(
      attempt,
      paths.map((path) => writeOf(path, `${log.nextValue()}`, id)),
    );
  }

  /** Sends a grant of any API, and tracks its lease. */
  async acquire(
    { machine, timeoutMs }: Attempt,
    grant: (server: EtcdServer, context: RequestContext) => Promise<Lease>,
  ): Promise<Outcome<Lease>> {
    const { world, clients } = this.#context;
    const callMs = world.nowMs;
    const outcome = await clients.call(machine, { timeoutMs, isWrite: true }, grant);
    if (outcome.kind !== "ok") return outcome;
    const { id } = outcome.value;
    const known = { id, promisedUntilMs: 0, goneAtMs: Number.POSITIVE_INFINITY, isRevoked: false };
    this.#known.push(known);
    this.#promised(known, outcome.value, callMs);
    return outcome;
  }

  async renew(attempt: Attempt): Promise<Outcome<unknown>> {
    const { world, clients } = this.#context;
    const known = this.#recent(attempt);
    if (known === undefined) return this.grant(attempt);
    const callMs = world.nowMs;
    const outcome = await clients.call(attempt.machine, attempt, (server) =>
      server.leases.renew(known.id, null),
    );
    if (outcome.kind === "ok") {
      world.count("leaseRenewed");
      this.#promised(known, outcome.value, callMs);
    } else if (outcome.kind === "rejected" && outcome.error.errorCode === KvErrorCode.LeaseNotFound)
      this.#gone(known);
    return outcome;
  }

  revoke(attempt: Attempt): Promise<Outcome<unknown>> {
    const known = this.#recent(attempt);
    if (known === undefined) return this.grant(attempt);
    known.isRevoked = true;
    return this.#context.clients.call(attempt.machine, attempt, (server, context) =>
      server.leases.revoke(known.id, null, context),
    );
  }

  check(): void {
    for (const { id, promisedUntilMs, goneAtMs, isRevoked } of this.#known)
      if (!isRevoked && goneAtMs < promisedUntilMs)
        this.#context.world.violate(
          "lease-early",
          `${id} was gone at ${goneAtMs} ms, before ${promisedUntilMs} ms`,
        );
  }

  #recent({ variant }: Attempt): Known | undefined {
    return this.#known.at(-1 - (variant % Math.min(RECENT_LEASES, this.#known.length || 1)));
  }

  #promised(known: Known, lease: Lease, callMs: number): void {
    const { world } = this.#context;
    const returnMs = world.nowMs;
    known.promisedUntilMs = Math.max(known.promisedUntilMs, callMs + lease.ttl * 1_000);
    world.after(lease.ttl * 1_000 + GRACE_MS, () => void this.#checkExpired(lease, returnMs));
  }

  /** Checks that a leader that has been steady since `sinceMs` has expired the lease, unless it was renewed again. */
  async #checkExpired({ id, deadlineMs }: Lease, sinceMs: number): Promise<void> {
    const { world, cluster, clients } = this.#context;
    const outcome = await clients.call(cluster.machine("leader"), { timeoutMs: 1_000 }, async (server) => {
      // Unlike a read through ReadIndex, an entry is applied after the ticks that are not committed yet.
      await server.do(requestOf("QGET", "/1/l", { quorum: true }));
      return server.leases.local.get(id, null);
    });
    if (outcome.kind !== "ok" || !this.#replicas.isSteadyLeader(outcome.from, sinceMs)) return;
    world.count("leaseCheckedOnTime");
    if (outcome.value?.deadlineMs === deadlineMs)
      world.violate("lease-late", `${id}, last renewed by ${sinceMs} ms`);
  }

  #observe({ action, prevNode }: StoreEvent): void {
    if (action !== "expire" || prevNode?.lease === undefined) return;
    this.#context.world.count("leasedKeyExpired");
    const known = this.#known.find(({ id }) => id === prevNode.lease);
    if (known !== undefined) this.#gone(known);
  }

  #gone(known: Known): void {
    known.goneAtMs = Math.min(known.goneAtMs, this.#context.world.nowMs);
  }
}
