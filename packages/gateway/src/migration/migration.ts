// The lock and the cutover hold of a migration. Only one migration runs at a time, and all gateways hold
// requests during its last phase.
//
// kvctl takes the lock and copies all keys while clients keep writing. It then writes the hold. Each gateway blocks new
// writes, drains those in flight and acknowledges the hold in its registry entry. kvctl copies the remaining changes, and
// one transaction switches the API and releases the hold. It copies twice instead of watching v2, because watches omit
// hidden keys.

import { setTimeout as delay } from "node:timers/promises";
import { GatewayError } from "../errors.ts";
import type { EtcdClient } from "../etcd/client.ts";
import { RpcError } from "../etcd/errors.ts";
import type { Compare } from "../etcd/messages.ts";
import type { Layout } from "../layout.ts";
import { parseEntry } from "../registry-entry.ts";
import { LeasedKey } from "./leased-key.ts";

/** Long enough for a process that is busy with a large key set. */
const LOCK_TTL_SECONDS = 30;

/** Shorter than the gateways' hold timeout, so that no request fails if the migration is killed. */
const HOLD_SECONDS = 5;

const POLL_INTERVAL_MS = 20;

/** Longer than the 7 s timeout of requests in flight. */
const DRAIN_TIMEOUT_MS = 9_000;

const HOLD_EXPIRED =
  "nothing was switched: the hold expired because etcd's disk or this command stalled; try again";

/** Holds the migration lock until it is disposed. */
export class Migration implements AsyncDisposable {
  readonly #client: EtcdClient;
  readonly #layout: Layout;
  readonly #own: LeasedKey;
  #hold: LeasedKey | null = null;
  /** The registry entries of the gateways that were running when the first hold began. */
  #known: ReadonlySet<string> | null = null;

  private constructor(client: EtcdClient, layout: Layout, own: LeasedKey) {
    this.#client = client;
    this.#layout = layout;
    this.#own = own;
  }

  /** @internal */
  static async begin(client: EtcdClient, layout: Layout): Promise<Migration> {
    const own = await LeasedKey.write(client, layout.migration, LOCK_TTL_SECONDS);
    if (own !== null) return new Migration(client, layout, own);
    const message = `another migration is running or was killed in the last ${LOCK_TTL_SECONDS} s; try again later`;
    throw new GatewayError("E_MOVE", message);
  }

  /**
   * The compares that every transaction of this migration must include.
   *
   * @internal
   */
  get compares(): readonly Compare[] {
    return this.#hold === null ? [this.#own.ownership] : [this.#own.ownership, this.#hold.ownership];
  }

  /**
   * Runs `work` under a hold, retrying if the hold expires. That happens if etcd's disk or this process
   * stalls for 4 s. Gateways then resume, and the resulting error would wrongly blame another writer.
   *
   * @internal
   */
  async whileHeld<T>(work: () => Promise<T>, holdsMax: number): Promise<T> {
    for (let count = 1; ; count++) {
      try {
        await this.#beginHold();
        return await work();
      } catch (error) {
        if (!(await this.#isHoldExpired(error))) throw error;
        if (count >= holdsMax) throw new GatewayError("E_MOVE", HOLD_EXPIRED, { cause: error });
      }
      await this.#hold?.[Symbol.asyncDispose]();
      this.#hold = null;
    }
  }

  /** Releases the hold, if there is one, and the lock. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#hold?.[Symbol.asyncDispose]();
    await this.#own[Symbol.asyncDispose]();
  }

  async #beginHold(): Promise<void> {
    this.#hold = await LeasedKey.write(this.#client, this.#layout.hold, HOLD_SECONDS);
    if (this.#hold === null)
      throw new GatewayError("E_MOVE", "gateways are holding requests for another migration; try again");
    await this.#waitForGateways(this.#hold.revision);
  }

  async #isHoldExpired(error: unknown): Promise<boolean> {
    if (this.#hold === null) return error instanceof RpcError && error.message.includes("lease not found");
    // The switch also deletes the hold, and the failure may be its lost response.
    if (error instanceof GatewayError && error.code === "E_ETCD") return false;
    const ownership = async (key: LeasedKey): Promise<boolean> =>
      (await this.#client.txn({ compares: [key.ownership], changes: [] })).succeeded;
    try {
      return !(await ownership(this.#hold)) && (await ownership(this.#own));
    } catch (unknown) {
      if (unknown instanceof RpcError) return false; // report the original error
      throw unknown;
    }
  }

  async #waitForGateways(revision: number): Promise<void> {
    const deadlineMs = performance.now() + DRAIN_TIMEOUT_MS;
    for (;;) {
      const entries = await this.#client.range(this.#layout.gateways);
      const kvs = entries.kvs.filter(({ lease }) => lease !== 0n); // entries without a lease are copies
      const ids = new Set(kvs.map(({ key }) => key.toString("latin1")));
      this.#known ??= ids;
      // A gateway that has exited may still have writes in flight.
      if ([...this.#known].some((id) => !ids.has(id)))
        throw new GatewayError("E_MOVE", "a gateway exited during the cutover; try again");
      const others = kvs
        .map(({ value }) => parseEntry(value.toString()))
        .filter((entry) => entry !== null && entry.heldAt !== revision);
      if (others.length === 0) return;
      if (performance.now() > deadlineMs) {
        const names = others.map((entry) => `${entry?.name} (${entry?.clientUrls.join(", ")})`).join(", ");
        throw new GatewayError(
          "E_MOVE",
          `these gateways did not acknowledge the hold: ${names}; stop them first`,
        );
      }
      await delay(POLL_INTERVAL_MS);
    }
  }
}
