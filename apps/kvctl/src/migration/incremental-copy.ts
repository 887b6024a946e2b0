// Advances a copy from one source state to the next. A failed step may be partly applied, and only that step
// knows which keys it touched, so it is repeated before the next one.

export class IncrementalCopy<State> {
  #reached: State;
  #begun: State | null = null;
  readonly #step: (from: State, to: State) => Promise<void>;

  /** `step` must be idempotent. */
  constructor(reached: State, step: (from: State, to: State) => Promise<void>) {
    this.#reached = reached;
    this.#step = step;
  }

  async follow(state: State): Promise<void> {
    for (const to of this.#begun === null ? [state] : [this.#begun, state]) {
      this.#begun = to;
      await this.#step(this.#reached, to);
      this.#reached = to;
      this.#begun = null;
    }
  }
}
