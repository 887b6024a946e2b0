// Gateway discovery. Each gateway publishes its client URLs in a leased key. Clients get these URLs as the
// member list, because etcd's own members do not serve v2.

import type { Member } from "@kv/server";
import { memberId } from "@kv/server/internal/member";
import type { EtcdClient } from "./etcd/client.ts";
import { ignoreRpcError, RpcError } from "./etcd/errors.ts";
import type { Change } from "./etcd/messages.ts";
import type { Layout } from "./layout.ts";
import type { ControlKeys } from "./cache/control-keys.ts";
import { parseEntry, randomLease, type RegistryOptions } from "./registry-entry.ts";

/** How long the entry of a crashed gateway remains. */
const LEASE_SECONDS = 10;

const RENEW_INTERVAL_MS = 3_000;

/**
 * How long a departed gateway stays in the member list. Many clients refresh the list only when they lose a
 * gateway. If it omitted the one that is restarting, they could not fail back when the next one restarts.
 */
const DEPARTED_RETENTION_MS = 300_000;

/**
 * How long an entry must have existed to be retained. A restored snapshot contains the original cluster's
 * entries until their leases expire, and clients of a test copy must not be sent to the original's gateways.
 */
const MIN_UPTIME_MS = 2_000 * LEASE_SECONDS;

export interface RegistryDeps {
  readonly client: EtcdClient;
  readonly layout: Layout;
  /** Returns the mirror's current view of the entries. */
  readonly controlKeys: () => Pick<ControlKeys, "gateways">;
}

/** A gateway, and when its entry was first and last seen, in monotonic milliseconds. */
interface Known {
  readonly member: Member;
  readonly sinceMs: number;
  readonly seenAtMs: number;
}

/** Maintains this gateway's entry and lists the other gateways. */
export class Registry {
  readonly self: Member;
  readonly #deps: RegistryDeps;
  /**
   * Unique to this process, because gateways on different machines may advertise the same URL, such as
   * localhost.
   */
  readonly #entryId: string;
  /** The start time of the last request that confirmed the entry, in monotonic milliseconds. */
  #confirmedAtMs = Number.NEGATIVE_INFINITY;
  /** The start time of the last request that etcd responded to, even with a quota error. */
  #respondedAtMs = Number.NEGATIVE_INFINITY;
  #lease = 0n;
  #heldAt = 0;
  #timer: NodeJS.Timeout | null = null;
  #isClosed = false;
  readonly #known = new Map<Member["id"], Known>();

  constructor(deps: RegistryDeps, options: RegistryOptions) {
    this.#deps = deps;
    this.self = { ...memberOf(options), clientUrls: options.clientUrls.toSorted() };
    this.#entryId = `${this.self.id}-${randomLease().toString(16)}`;
  }

  /** The running and recently departed gateways. Like cluster members, some may be down. */
  get members(): readonly Member[] {
    this.#refreshKnown();
    const members = Array.from(this.#known.values(), ({ member }) => member);
    return members.toSorted((a, b) => (BigInt(`0x${a.id}`) < BigInt(`0x${b.id}`) ? -1 : 1));
  }

  /** Whether the entry certainly exists. */
  get isConfirmed(): boolean {
    return isRecent(this.#confirmedAtMs);
  }

  /** Whether etcd has responded within the lease TTL. */
  get isEtcdResponding(): boolean {
    return isRecent(this.#respondedAtMs);
  }

  /** Reports whether etcd has space for the entry. If it does not, the gateway can still serve reads. */
  async hasQuota(): Promise<boolean> {
    try {
      await this.#deps.client.grantLease(randomLease(), LEASE_SECONDS);
      return true;
    } catch (error) {
      if (error instanceof RpcError && error.isNoSpace) return false;
      throw error;
    }
  }

  /** Writes the entry and renews it until `close`. Returns its revision. */
  async register(): Promise<number> {
    const revision = await this.#put();
    this.#schedule();
    return revision;
  }

  /** Registers in the background, as soon as etcd has space. */
  registerLater(): void {
    this.#respondedAtMs = performance.now();
    this.#schedule();
  }

  /** Acknowledges a migration's hold: this gateway has no writes in flight and admits no more. */
  async confirmHold(revision: number): Promise<void> {
    this.#heldAt = revision;
    if (this.#lease === 0n) return; // included when the entry is written
    const entry = this.#entry(this.#lease);
    // the migration will time out
    await this.#deps.client.txn({ compares: [], changes: [entry] }).catch(ignoreRpcError);
  }

  /** Deletes the entry if etcd is reachable. Idempotent. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#timer !== null) clearTimeout(this.#timer);
    if (this.#lease === 0n) return;
    await this.#deps.client.revokeLease(this.#lease).catch(ignoreRpcError); // it also expires by itself
  }

  async #put(): Promise<number> {
    const { client } = this.#deps;
    const lease = randomLease();
    const startedAtMs = performance.now();
    await client.grantLease(lease, LEASE_SECONDS);
    const { header } = await client.txn({ compares: [], changes: [this.#entry(lease)] });
    this.#lease = lease;
    this.#confirmedAtMs = this.#respondedAtMs = startedAtMs;
    return header.revision;
  }

  #entry(lease: bigint): Change {
    const { name, clientUrls } = this.self;
    const held = this.#heldAt === 0 ? {} : { heldAt: this.#heldAt };
    const value = Buffer.from(JSON.stringify({ name, clientUrls, txn: true, ...held }));
    return { key: this.#deps.layout.gateway(this.#entryId), value, lease };
  }

  #schedule(): void {
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => void this.#renew().finally(() => this.#schedule()), RENEW_INTERVAL_MS);
    this.#timer.unref();
  }

  #refreshKnown(): void {
    const now = performance.now();
    const entries = Array.from(this.#deps.controlKeys().gateways.values(), parseEntry);
    // `self` is always included, because a full etcd rejects its entry and clients fail on an empty member list.
    for (const member of [this.self, ...entries.filter((entry) => entry !== null).map(memberOf)]) {
      const sinceMs = this.#known.get(member.id)?.sinceMs ?? now;
      this.#known.set(member.id, { member, sinceMs, seenAtMs: now });
    }
    for (const [id, { sinceMs, seenAtMs }] of this.#known) {
      const keptMs = seenAtMs - sinceMs >= MIN_UPTIME_MS ? DEPARTED_RETENTION_MS : 0;
      if (seenAtMs < now && now - seenAtMs >= keptMs) this.#known.delete(id);
    }
  }

  async #renew(): Promise<void> {
    this.#refreshKnown();
    const startedAtMs = performance.now();
    try {
      // The lease can outlive the entry, for example if an operator deletes all keys.
      const { controlKeys, client } = this.#deps;
      const isKept = controlKeys().gateways.has(this.#entryId) && (await client.keepLeaseAlive(this.#lease));
      if (isKept) this.#confirmedAtMs = this.#respondedAtMs = startedAtMs;
      else if (!this.#isClosed) await this.#put();
    } catch (error) {
      ignoreRpcError(error); // reflected in the health check, and retried
      if (error instanceof RpcError && error.isNoSpace) this.#respondedAtMs = startedAtMs;
    }
  }
}

function memberOf({ name, clientUrls }: RegistryOptions): Member {
  return { id: memberId(clientUrls, name, null), name, peerUrls: [], clientUrls };
}

function isRecent(atMs: number): boolean {
  return performance.now() - atMs < LEASE_SECONDS * 1_000;
}
