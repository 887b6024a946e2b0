// One move of keys from one API to the other. There is one at a time, and towards its end all gateways hold requests.

import { setTimeout as delay } from "node:timers/promises";
import { GatewayError } from "../errors.ts";
import type { EtcdClient } from "../etcd/client.ts";
import { RpcError } from "../etcd/errors.ts";
import type { Compare } from "../etcd/messages.ts";
import type { Layout } from "../layout.ts";
import { parseEntry } from "../registry-entry.ts";
import { LeasedKey } from "./leased-key.ts";

/** Long enough for a process that is busy with very many keys. */
const MOVE_SECONDS = 30;

/** Less than gateways hold a request: if a move is killed, none fails. */
const HOLD_SECONDS = 5;

const LOOK_INTERVAL_MS = 20;

/** Requests that are on their way have 7 s. */
const PATIENCE_MS = 9_000;

const HOLD_ENDED =
  "nothing was switched: etcd's disk, or this command, has stood still for seconds, and gateways have gone on; try again";

/** Nobody else moves keys until it is disposed of. */
export class Move implements AsyncDisposable {
  readonly #client: EtcdClient;
  readonly #layout: Layout;
  readonly #own: LeasedKey;
  #hold: LeasedKey | null = null;
  /** The entries of the gateways that ran when the first hold began. */
  #known: ReadonlySet<string> | null = null;

  private constructor(client: EtcdClient, layout: Layout, own: LeasedKey) {
    this.#client = client;
    this.#layout = layout;
    this.#own = own;
  }

  /** @internal */
  static async begin(client: EtcdClient, layout: Layout): Promise<Move> {
    const own = await LeasedKey.write(client, layout.move, MOVE_SECONDS);
    if (own !== null) return new Move(client, layout, own);
    throw new GatewayError(
      "E_MOVE",
      `keys are being moved already, or were until ${MOVE_SECONDS} s ago: try again later`,
    );
  }

  /**
   * What each change demands that belongs to it.
   *
   * @internal
   */
  get stands(): readonly Compare[] {
    return this.#hold === null ? [this.#own.stands] : [this.#own.stands, this.#hold.stands];
  }

  /**
   * The lease of a hold ends when etcd's disk, or this process, stands still for 4 s. Gateways let requests through then, and what
   * fails of that blames somebody else.
   *
   * @internal
   */
  async whileHeld<T>(work: () => Promise<T>, holdsMax: number): Promise<T> {
    for (let count = 1; ; count++) {
      try {
        await this.#beginHold();
        return await work();
      } catch (error) {
        if (!(await this.#isOfEndedHold(error))) throw error;
        if (count >= holdsMax) throw new GatewayError("E_MOVE", HOLD_ENDED, { cause: error });
      }
      await this.#hold?.[Symbol.asyncDispose]();
      this.#hold = null;
    }
  }

  /** Lets the gateways go on, if that has not happened yet. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#hold?.[Symbol.asyncDispose]();
    await this.#own[Symbol.asyncDispose]();
  }

  async #beginHold(): Promise<void> {
    this.#hold = await LeasedKey.write(this.#client, this.#layout.hold, HOLD_SECONDS);
    if (this.#hold === null)
      throw new GatewayError("E_MOVE", "gateways hold requests for another move: try again");
    await this.#whenFollowed(this.#hold.revision);
  }

  async #isOfEndedHold(error: unknown): Promise<boolean> {
    if (this.#hold === null) return error instanceof RpcError && error.message.includes("lease not found");
    // The switch ends a hold as well, and its answer may be what was lost.
    if (error instanceof GatewayError && error.code === "E_ETCD") return false;
    const stands = async (key: LeasedKey): Promise<boolean> =>
      (await this.#client.txn({ compares: [key.stands], changes: [] })).succeeded;
    try {
      return !(await stands(this.#hold)) && (await stands(this.#own));
    } catch (unknown) {
      if (unknown instanceof RpcError) return false; // the first failure is told
      throw unknown;
    }
  }

  async #whenFollowed(revision: number): Promise<void> {
    const deadlineMs = performance.now() + PATIENCE_MS;
    for (;;) {
      const entries = await this.#client.range(this.#layout.gateways);
      const kvs = entries.kvs.filter(({ lease }) => lease !== 0n); // the others are copies, and nobody can stop them
      const ids = new Set(kvs.map(({ key }) => key.toString("latin1")));
      this.#known ??= ids;
      // What it has let through may still be on its way.
      if ([...this.#known].some((id) => !ids.has(id)))
        throw new GatewayError("E_MOVE", "a gateway has ended just now; try again");
      const others = kvs
        .map(({ value }) => parseEntry(value.toString()))
        .filter((entry) => entry !== null && entry.heldAt !== revision);
      if (others.length === 0) return;
      if (performance.now() > deadlineMs) {
        const names = others.map((entry) => `${entry?.name} (${entry?.clientUrls.join(", ")})`).join(", ");
        throw new GatewayError("E_MOVE", `these gateways do not hold requests: ${names}; stop them first`);
      }
      await delay(LOOK_INTERVAL_MS);
    }
  }
}
