// Serializes the operations on a WAL. After one fails, the state on disk is unknown, so all later operations
// are rejected with the same error.

import { WalError } from "./errors.ts";

/** Runs operations in order. If the queue is idle, an operation starts synchronously. */
export class OperationQueue {
  #failure: WalError | null = null;
  /** Resolves when the last queued operation settles. Null if the queue is idle. */
  #inFlight: Promise<void> | null = null;

  /**
   * Runs `operation` after all earlier operations have settled.
   *
   * @throws {WalError} `E_FAILED`, with the system error as its cause, for this and every later call;
   *   `E_CLOSED` after `close`. `E_ASSERT` propagates without failing the queue.
   */
  run(operation: () => Promise<void>): Promise<void> {
    const previous = this.#inFlight;
    const running = previous === null ? this.#guard(operation) : previous.then(() => this.#guard(operation));
    const ended = running.then(ignore, ignore).then(() => {
      if (this.#inFlight === ended) this.#inFlight = null;
    });
    this.#inFlight = ended;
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

  async #guard(operation: () => Promise<void>): Promise<void> {
    this.throwIfUnusable();
    try {
      await operation();
    } catch (cause) {
      if (cause instanceof WalError && cause.code === "E_ASSERT") throw cause;
      this.#failure = new WalError("E_FAILED", "the log can no longer be written", { cause });
      throw this.#failure;
    }
  }
}

/** Discards a result that the caller of `run` already receives. */
function ignore(): void {}
