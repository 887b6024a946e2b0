// Applications that compete for one lock or register themselves, with and without a lease. It compares what each
// holder's signal claims with the committed keys, in true time.

import { tolerateOutage, type Application, type Fleet } from "./fleet.ts";
import { campaign, lock, register, type Lease, type TxnCheck } from "./library.ts";

const TTL = 3;
export const TTL_MS = TTL * 1_000;
/** A holder's deadline is a fifth of the TTL early, which tolerates this much clock skew between members. */
export const SKEW_LIMIT_MS = TTL_MS / 5;
/** A release after a loss may leave the key only if it has tried to delete it for this long. */
const RELEASE_EFFORT_MS = 4_000;
const LOCK = "/lock";
/** A registration without a lease, which recreates its key. */
const SERVICE = "/services/permanent";

/** A lock or a leased registration. */
interface Held {
  readonly key: string;
  readonly signal: AbortSignal;
  readonly fencingIndex?: number;
  readonly check?: TxnCheck;
  close(): Promise<void>;
}

/** The time from an acquisition to the start of its release. */
interface Tenure {
  readonly name: string;
  readonly held: Held;
  readonly hasLease: boolean;
  /** The generation of the cluster when the application began to acquire the key. */
  readonly generation: number;
  /** The last time at which the key was seen to exist. */
  existedAtMs: number;
}

/** The holders, and the operator who evicts them. */
export class Holders {
  readonly #fleet: Fleet;
  readonly #isLossExpected: boolean;
  readonly #operator: Application;
  readonly #working = new Set<string>();
  readonly #tenures = new Set<Tenure>();
  readonly #evicted = new Set<string>();
  /** The keys whose original is gone, with the generation of the cluster that deleted it. */
  readonly #recreated = new Map<string, number>();
  /** The highest token of each index epoch. */
  readonly #fencingIndexes = new Map<number, number>();
  /** The last time at which the lock had at most one holder. */
  #exclusiveAtMs = 0;
  #registrationCount = 0;

  constructor(fleet: Fleet, isLossExpected: boolean) {
    this.#fleet = fleet;
    this.#isLossExpected = isLossExpected;
    this.#operator = fleet.start("operator");
    for (const name of ["contender-1", "contender-2"]) void this.#repeat(name, (one) => this.#contend(one));
    void this.#repeat("leased-service", (one) => this.#registerLeased(one));
    void this.#registerPermanently(fleet.start("service"));
  }

  /** The names of the applications that still wait for a key, or hold one that they will release. */
  get unsettled(): string[] {
    return [...this.#working, ...(this.#exists(SERVICE) ? [] : ["service"])];
  }

  evict(target: number): void {
    const keys = [SERVICE, ...[...this.#tenures].map(({ held }) => held.key)];
    const key = keys[target % keys.length]!;
    this.#evicted.add(key);
    void this.#operator.client.txn().delete(key).commit().catch(tolerateOutage);
  }

  /** Deletes the next lock holder's key, writes it again, and checks that the copy fences no write. */
  async recreate(delayMs: number): Promise<void> {
    const { client, sleep } = this.#operator;
    const holder = (): Held | undefined =>
      [...this.#tenures].find(({ held }) => held.check !== undefined)?.held;
    while (holder() === undefined && !this.#fleet.isDraining) await sleep(100);
    const { world, cluster } = this.#fleet;
    const check = holder()?.check;
    if (check?.value === undefined) return;
    const { key, value } = check;
    this.#evicted.add(key);
    await client.txn().delete(key).commit();
    this.#recreated.set(key, cluster.generation);
    await sleep(delayMs);
    if (cluster !== this.#fleet.cluster) return;
    await client
      .txn()
      .set(key, value, { ttl: 2 * TTL })
      .commit();
    world.count("keyRecreated");
    if ((await client.txn().check(check).commit()).ok && cluster === this.#fleet.cluster)
      world.violate("one-holder", `the check of the recreated ${key} passes`);
  }

  /** Reads each signal, also while its process is blocked, as the code that blocks the event loop would. */
  sample(): void {
    const { world, cluster } = this.#fleet;
    const owners: Tenure[] = [];
    for (const tenure of this.#tenures) {
      const { name, held } = tenure;
      if (held.signal.aborted) continue;
      if (this.#exists(held.key)) {
        tenure.existedAtMs = world.nowMs;
        if (held.fencingIndex !== undefined) owners.push(tenure);
      } else if (!this.#mayLoseKeyEarly(tenure) || world.nowMs - tenure.existedAtMs > TTL_MS)
        world.violate("one-holder", `${name} holds ${held.key}, last seen at ${tenure.existedAtMs} ms`);
    }
    // A recovery can bring back the key of an evicted holder. Its successor then has one TTL to notice.
    const mayOverlap = owners.every(({ generation }) => generation !== cluster.generation);
    if (owners.length <= 1) this.#exclusiveAtMs = world.nowMs;
    else if (!mayOverlap || world.nowMs - this.#exclusiveAtMs > TTL_MS)
      world.violate("one-holder", `${owners.map(({ name }) => name).join(" and ")} hold the lock`);
  }

  /** Whether the key can vanish before the holder's deadline. The holder then has one TTL to notice. */
  #mayLoseKeyEarly({ held, hasLease, generation }: Tenure): boolean {
    const { cluster } = this.#fleet;
    const isSkewed = !hasLease && cluster.skew.maxMs - cluster.skew.minMs > SKEW_LIMIT_MS;
    return isSkewed || this.#evicted.has(held.key) || generation !== cluster.generation;
  }

  /** Whether the original key exists. A recovery can bring it back after it was recreated. */
  #exists(key: string): boolean {
    if (this.#recreated.get(key) === this.#fleet.cluster.generation) return false;
    return this.#fleet.committed(key) !== null;
  }

  async #repeat(name: string, work: (application: Application) => Promise<void>): Promise<void> {
    const application = this.#fleet.start(name);
    this.#working.add(name);
    while (!this.#fleet.isDraining) {
      await application.sleep(application.random.below(500));
      await work(application).catch(tolerateOutage);
    }
    this.#working.delete(name);
  }

  async #contend(application: Application): Promise<void> {
    const { client, random, name } = application;
    if (random.chance(0.5)) return this.#hold(application, null, lock(client, LOCK, { ttl: TTL }));
    return withLease(application, (lease) =>
      this.#hold(application, lease, campaign(client, LOCK, name, { lease })),
    );
  }

  #registerLeased(application: Application): Promise<void> {
    const key = `/services/${++this.#registrationCount}`;
    return withLease(application, (lease) =>
      this.#hold(application, lease, register(application.client, key, "up", { lease })),
    );
  }

  async #registerPermanently({ client }: Application): Promise<void> {
    while (!(await register(client, SERVICE, "up", { ttl: TTL }).catch(tolerateOutage)));
  }

  async #hold(application: Application, lease: Lease | null, acquiring: Promise<Held>): Promise<void> {
    const { name, random, sleep } = application;
    const { world } = this.#fleet;
    const { generation } = this.#fleet.cluster;
    const held = await acquiring;
    const tenure = { name, held, hasLease: lease !== null, generation, existedAtMs: world.nowMs };
    world.record(`${name} acquires ${held.key}`);
    this.#checkFencing(held);
    this.#tenures.add(tenure);
    this.sample();
    const untilMs = world.nowMs + random.below(random.pick([500, 3 * TTL_MS]));
    while (world.nowMs < untilMs && !held.signal.aborted && !this.#fleet.isDraining) await sleep(100);
    // A release would hide a holder that takes the recreated key for its own.
    while (this.#recreated.has(held.key) && !this.#exists(held.key) && !held.signal.aborted) await sleep(100);
    this.#tenures.delete(tenure);
    world.record(`${name} releases ${held.key}: ${held.signal.reason ?? "done"}`);
    if (!held.signal.aborted) return held.close();
    world.count(this.#evicted.has(held.key) ? "evictionNoticed" : "holderLost");
    if (!this.#isLossExpected) world.violate("needless-loss", `${name}: ${held.signal.reason}`);
    return this.#releaseLost(tenure, () =>
      lease !== null && random.chance(0.5) ? lease.revoke() : held.close(),
    );
  }

  #checkFencing({ key, fencingIndex }: Held): void {
    if (fencingIndex === undefined) return;
    const { world, cluster, indexEpoch } = this.#fleet;
    const highest = this.#fencingIndexes.get(indexEpoch) ?? 0;
    world.count(cluster.generation === 0 ? "lockAcquired" : "lockAcquiredAfterRecovery");
    // If the key is already gone, the response was delayed, and the holder with the higher token is its successor.
    if (fencingIndex <= highest && this.#exists(key))
      world.violate("fencing", `token ${fencingIndex} follows ${highest}`);
    this.#fencingIndexes.set(indexEpoch, Math.max(highest, fencingIndex));
  }

  async #releaseLost({ name, held, generation }: Tenure, release: () => Promise<void>): Promise<void> {
    const { world } = this.#fleet;
    const startMs = world.nowMs;
    const isLeftOver = (): boolean => this.#exists(held.key) && generation === this.#fleet.cluster.generation;
    if (isLeftOver()) world.count("releasedAfterPresumedLoss");
    await release();
    if (isLeftOver() && world.nowMs - startMs < RELEASE_EFFORT_MS)
      world.violate("leftover-key", `${name} has released ${held.key}, which still exists`);
  }
}

async function withLease({ client }: Application, work: (lease: Lease) => Promise<void>): Promise<void> {
  const lease = await client.lease({ ttl: TTL });
  try {
    await work(lease);
  } finally {
    await lease.revoke();
  }
}
