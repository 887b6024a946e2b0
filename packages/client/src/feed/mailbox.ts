// Adds items from timers and callbacks to the output of a generator, also while that generator waits.

/** A queue of items with one consumer, which must not pause between items. */
export class Mailbox<T> {
  readonly #items: T[] = [];
  #wake: (() => void) | null = null;

  /** Queues an item ahead of whatever the source yields next. */
  post(item: T): void {
    this.#items.push(item);
    this.#wake?.();
  }

  /** Yields the posted items and those of `source`, in order of occurrence. To stop, make `source` throw. */
  async *merge(source: AsyncIterator<T, never, void>): AsyncGenerator<T, never, void> {
    for (;;) {
      const step = { result: source.next(), isSettled: false };
      const settle = (): void => {
        step.isSettled = true;
        this.#wake?.();
      };
      step.result.then(settle, settle);
      while (this.#items.length > 0 || !step.isSettled) {
        if (this.#items.length > 0) yield* this.#items.splice(0);
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
      yield (await step.result).value;
    }
  }
}
