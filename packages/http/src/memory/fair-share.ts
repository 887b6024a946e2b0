// A shared limit that one caller cannot exhaust. Once the limit is reached, a reserve still admits callers
// whose own usage is within `share`.

import { assert } from "@kv/shared/assert";
import { ChurnMap } from "../runtime/churn-map.ts";

/** The amounts may have any unit, such as bytes or slots. */
export interface FairShareLimits {
  /** The total that any caller may fill. */
  readonly limit: number;
  /** The capacity above `limit`, available only to callers whose usage stays within `share`. */
  readonly reserve: number;
  readonly share: number;
}

/** Counts what each caller holds. A caller is a `clientIdentity`: a user, or else a network address. */
export class FairShare {
  readonly #limits: FairShareLimits;
  /** Invariant: each amount is above 0. */
  readonly #held = new ChurnMap<string, number>();
  /** Invariant: it is the sum of `#held`. */
  #total = 0;

  constructor(limits: FairShareLimits) {
    this.#limits = limits;
  }

  get total(): number {
    return this.#total;
  }

  /** Whether `caller` may hold `amount` more. */
  allows(caller: string, amount: number): boolean {
    const { limit, reserve, share } = this.#limits;
    const isModest = (this.#held.get(caller) ?? 0) + amount <= share;
    return this.#total + amount <= (isModest ? limit + reserve : limit);
  }

  /** Changes what `caller` holds. A negative amount releases. */
  add(caller: string, amount: number): void {
    if (amount === 0) return;
    const held = (this.#held.get(caller) ?? 0) + amount;
    if (held > 0) this.#held.set(caller, held);
    else this.#held.delete(caller);
    this.#total += amount;
  }

  /** Whether the total is within the limit and the reserve, as it is if `allows` has approved each addition. */
  get isWithinLimits(): boolean {
    return this.#total <= this.#limits.limit + this.#limits.reserve;
  }

  /** Throws unless each caller holds the sum of its whole `amounts`. For tests. `name` is that of the counter. */
  checkInvariants(name: string, amounts: Iterable<readonly [caller: string, amount: number]>): void {
    const sums = new Map<string, number>();
    let total = 0;
    for (const [caller, amount] of amounts) {
      assert(Number.isInteger(amount) && amount >= 0, `each part of ${name} is a whole number`);
      if (amount > 0) sums.set(caller, (sums.get(caller) ?? 0) + amount);
      total += amount;
    }
    assert(this.#total === total, `the total of ${name} equals a recount`);
    assert(this.#held.size === sums.size, `${name} has only the callers that hold some`);
    for (const [caller, sum] of sums)
      assert(this.#held.get(caller) === sum, `each caller's part of ${name} equals a recount`);
  }
}
