// The output side of a connection. Coalesces the writes of one event-loop iteration into one system call and
// reports backpressure. Hot path.

import type { Socket } from "node:net";
import process from "node:process";
import type { Batched, WriteBatcher } from "./write-batcher.ts";

/** The write half of a socket. */
export class Output implements Batched {
  readonly #socket: Socket;
  readonly #batcher: WriteBatcher;
  #isJoining = false;
  #isHeldBack = false;
  #waiting: (() => void)[] = [];

  constructor(socket: Socket, batcher: WriteBatcher) {
    this.#socket = socket;
    this.#batcher = batcher;
  }

  /** Whether the write buffer is full. If so, the caller must wait for `drained`. */
  get isStuck(): boolean {
    return this.#socket.writableNeedDrain;
  }

  /** Whether the socket is destroyed. */
  get isGone(): boolean {
    return this.#socket.destroyed;
  }

  /**
   * Must be called before a response is written, so that it can be batched with those of other connections.
   */
  beginResponse(): void {
    if (!this.#batcher.countResponse() || this.#isHeldBack) return;
    this.#isHeldBack = true;
    this.#socket.cork();
    this.#batcher.add(this);
  }

  /** Writes a string with one byte per character. */
  writeLatin1(text: string): void {
    this.#socket.write(text, "latin1");
  }

  /** Writes `bytes`, which must not be modified until they are sent. */
  writeBytes(bytes: Uint8Array): void {
    this.#socket.write(bytes);
  }

  /** Flushes all corked writes before the socket is destroyed. */
  flush(): void {
    while (this.#socket.writableCorked > 0) this.#socket.uncork();
  }

  flushBatch(): void {
    this.#isHeldBack = false;
    this.#socket.uncork();
  }

  /** Corks the socket until the microtask queue is empty. */
  corkUntilIdle(): void {
    if (this.#isJoining) return;
    this.#isJoining = true;
    this.#socket.cork();
    // A nextTick scheduled from a microtask runs after all microtasks.
    queueMicrotask(this.#afterMicrotasks);
  }

  /** Resolves when the socket has drained or closed. */
  drained(): Promise<void> {
    if (!this.isStuck || this.isGone) return Promise.resolve();
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
    });
  }

  /** Must be called when the socket has drained or closed. */
  release(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }

  readonly #afterMicrotasks = (): void => {
    process.nextTick(this.#uncork);
  };

  readonly #uncork = (): void => {
    this.#isJoining = false;
    this.#socket.uncork();
  };
}
