// A copy that follows its source from one state to the next. A step that has failed is done in part, and only that step knows
// which keys it has touched: it is done again before the next one.

export class Trail<State> {
  #reached: State;
  #begun: State | null = null;
  readonly #step: (from: State, to: State) => Promise<void>;

  /** `step` may be repeated. */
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
