// A counter that applies each `add` exactly once, even if responses are lost.
//
// The key holds `<number> <tag>`. Each write has a unique tag and is a compare-and-swap on the modifiedIndex
// that it read (the base). After an unknown outcome, the client resends the same swap. If that succeeds, the
// first attempt was not applied and never can be. If it fails, the tag of the first event after the base
// shows whose write won. If the swap was sent only once and that event is no longer in the history, the
// rejection alone proves that another write won.

import type { Client } from "../client.ts";
import { pause } from "../clock.ts";
import { ClientError, EtcdErrorCode, isCode } from "../errors.ts";
import { CONDITIONS, LIMITS, checkOptions } from "../ignored-options.ts";
import { removeListenerLimit } from "../listener-limit.ts";
import type { RequestOptions } from "../transport/requester.ts";
import { retry } from "../transport/retry.ts";
import type { Node } from "../schemas.ts";
import { randomUuid } from "./uuid.ts";

const LONGEST_PAUSE_MS = 5_000;

/**
 * How long to wait for a history lookup. The server returns past events immediately, so silence means there
 * are none.
 */
const SILENCE_MS = 5_000;

/** A distributed integer counter. Do not delete its key while it is in use. */
export class Counter {
  readonly #client: Client;
  readonly #key: string;
  /** Settles after the last `add`. Calls take turns, because concurrent swaps would only defeat each other. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(client: Client, key: string) {
    this.#client = client;
    this.#key = key;
  }

  /**
   * Returns the current value from a quorum read, or 0 if the counter does not exist.
   *
   * @throws {ClientError} E_NOT_A_COUNTER
   * @throws signal.reason
   */
  async value(options: Pick<RequestOptions, "signal"> = {}): Promise<number> {
    checkOptions("Counter.value", options, [], ["timeoutMs"]);
    const node = await this.#read(options.signal);
    return node === null ? 0 : numberOf(node);
  }

  /**
   * Adds an integer exactly once and returns the new total.
   *
   * @throws {ClientError} E_HISTORY_CLEARED with `outcomeUnknown` if a response was lost and 1,000 other
   *   writes happened before the client could check the outcome
   * @throws {ClientError} E_NOT_A_COUNTER
   * @throws signal.reason, in which case the amount may have been added
   */
  async add(amount: number, options: Pick<RequestOptions, "signal"> = {}): Promise<number> {
    checkOptions("Counter.add", options, CONDITIONS, LIMITS);
    const { signal } = options;
    removeListenerLimit(signal);
    const previous = this.#last;
    const added = pause(this.#client.clock, Infinity, signal ?? [], previous).then(() =>
      this.#add(amount, signal),
    );
    this.#last = Promise.allSettled([previous, added]).then(() => undefined);
    return added;
  }

  async #add(amount: number, signal: AbortSignal | undefined): Promise<number> {
    const nowMs = (): number => this.#client.clock.monotonicMs?.() ?? 0;
    for (let losses = 1; ; losses++) {
      const startMs = nowMs();
      const base = await this.#readOrCreate(signal);
      const sum = numberOf(base) + amount;
      if (!Number.isSafeInteger(sum)) throw new ClientError("E_CONFIG", `${sum} is not an exact integer`);
      const value = `${sum} ${randomUuid()}`;
      if (await this.#swap(base, value, signal)) return sum;
      await this.#backOff(losses, nowMs() - startMs, signal);
    }
  }

  /**
   * Backs off after a lost race. Without backoff, thousands of clients reconnecting after an outage could
   * livelock on failed swaps. The delay is a multiple of the lost attempt's duration. It grows only
   * quadratically, because the last winner retries immediately and would starve clients that wait longer.
   */
  #backOff(losses: number, attemptMs: number, signal: AbortSignal | undefined): Promise<void> {
    const { clock, closed, random } = this.#client;
    const delayMs = random() * Math.min(Math.max(1, attemptMs) * losses ** 2, LONGEST_PAUSE_MS);
    return pause(clock, delayMs, signal === undefined ? closed : [signal, closed]);
  }

  /** Attempts the swap and returns whether it was the first write after `base`. */
  async #swap(base: Node, value: string, signal: AbortSignal | undefined): Promise<boolean> {
    let callCount = 0;
    let isSentOnce = false;
    try {
      await retry(this.#client, signal, () => {
        callCount++;
        return this.#client.keys.compareAndSwap(this.#key, value, {
          prevIndex: base.modifiedIndex,
          idempotent: true,
          signal,
        });
      });
      return true;
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.CompareFailed)) throw error;
      isSentOnce = callCount === 1 && error.attempts.length === 0;
    }
    const changes = this.#client.watch(this.#key, { from: base.modifiedIndex + 1, seen: true, signal });
    const change = changes.next();
    if (isSentOnce) {
      // There may be no event to wait for: refreshes produce none, and a restore drops earlier events.
      const { clock, closed } = this.#client;
      await pause(clock, SILENCE_MS, signal === undefined ? closed : [signal, closed], change);
      await changes.return();
    }
    const event = (await change).value;
    if (event?.type === "event") return event.node.value === value;
    if (isSentOnce) return false;
    const message = `cannot determine whether ${value} was written to ${this.#key}: history cleared`;
    throw new ClientError("E_HISTORY_CLEARED", message, { outcomeUnknown: true });
  }

  async #readOrCreate(signal: AbortSignal | undefined): Promise<Node> {
    for (;;) {
      const node = await this.#read(signal);
      if (node !== null) return node;
      try {
        // Creating the initial zero is safe to retry, and it does not matter which client wins.
        await retry(this.#client, signal, () =>
          this.#client.keys.create(this.#key, "0 new", { idempotent: true, signal }),
        );
      } catch (error) {
        if (!isCode(error, EtcdErrorCode.KeyExists)) throw error;
      }
    }
  }

  async #read(signal: AbortSignal | undefined): Promise<Node | null> {
    try {
      const read = (): Promise<{ readonly node: Node }> =>
        this.#client.keys.get(this.#key, { quorum: true, signal });
      return (await retry(this.#client, signal, read)).node;
    } catch (error) {
      if (isCode(error, EtcdErrorCode.KeyNotFound)) return null;
      throw error;
    }
  }
}

function numberOf({ key, value }: Node): number {
  const [text = ""] = (value ?? "").split(" ", 1);
  const number = Number(text);
  if (/^-?\d+$/.test(text) && Number.isSafeInteger(number)) return number;
  throw new ClientError("E_NOT_A_COUNTER", `${key} does not hold a counter`);
}
