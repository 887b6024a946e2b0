// A shared limit that one caller cannot exhaust. Once the limit is reached, a reserve still admits callers
// whose own usage is within `share`.

import { ChurnMap } from "../runtime/churn-map.ts";

/** The amounts may have any unit, such as bytes or slots. */
export interface FairShareLimits {
  /** The total that any caller may fill. */
  readonly limit: number;
  /** The capacity above `limit`, available only to callers whose usage stays within `share`. */
  readonly reserve: number;
  readonly share: number;
}

/** Counts what each caller holds. A caller is a `clientIdentity`. */
export class FairShare {
  readonly #limits: FairShareLimits;
  readonly #held = new ChurnMap<string, number>();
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
}
