// Serializes the operations on a WAL. After one fails, the state on disk is unknown, so all later operations
// are rejected with the same error.

import { WalError } from "./errors.ts";

/** Returns null if it has completed synchronously. */
type Operation = () => Promise<void> | null;

const DONE = Promise.resolve();

/** Runs operations in order. If the queue is idle, an operation starts synchronously. */
export class OperationQueue {
  #failure: WalError | null = null;
  #pendingCount = 0;
  /** Resolves when the last queued operation settles. */
  #inFlight = DONE;

  /**
   * Runs `operation` after all earlier operations have settled.
   *
   * @throws {WalError} `E_FAILED`, with the system error as its cause, for this and every later call;
   *   `E_CLOSED` after `close`. `E_ASSERT` propagates without failing the queue.
   */
  run(operation: Operation): Promise<void> {
    const running =
      this.#pendingCount === 0 ? this.#guard(operation) : this.#inFlight.then(() => this.#guard(operation));
    if (running === DONE) return running;
    this.#pendingCount++;
    this.#inFlight = running.then(this.#onSettled, this.#onSettled);
    return running;
  }

  /**
   * Rejects operations that have not started and waits for the running one. Resolves to true if none ever
   * failed.
   */
  async close(): Promise<boolean> {
    this.#failure ??= new WalError("E_CLOSED", "the log is closed");
    await this.#inFlight;
    return this.#failure.code === "E_CLOSED";
  }

  /** Throws if the queue has failed or is closed. Used by operations that bypass the queue. */
  throwIfUnusable(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #guard(operation: Operation): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    try {
      return operation()?.catch(this.#fail) ?? DONE;
    } catch (cause) {
      return this.#fail(cause);
    }
  }

  readonly #fail = (cause: unknown): Promise<never> => {
    if (cause instanceof WalError && cause.code === "E_ASSERT") return Promise.reject(cause);
    this.#failure = new WalError("E_FAILED", "the log can no longer be written", { cause });
    return Promise.reject(this.#failure);
  };

  readonly #onSettled = (): void => {
    this.#pendingCount--;
  };
}
