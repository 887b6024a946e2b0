// The output side of a connection. Coalesces the writes of one event-loop iteration into one system call and
// reports backpressure. Hot path.

import { Socket } from "node:net";
import process from "node:process";
import { TLSSocket } from "node:tls";
import type { Batched, WriteBatcher } from "./write-batcher.ts";

/** The longest text that is held outside the socket. It is below the socket's high-water mark. */
const HELD_MAX_BYTES = 4_096;

/** The write half of a socket. */
export class Output implements Batched {
  readonly #socket: Socket;
  readonly #batcher: WriteBatcher;
  #isJoining = false;
  /**
   * How writes are deferred to the end of the iteration. Most responses are one short string, which is cheaper to keep
   * in `#heldText` than in a corked socket. Any other output corks the socket, which then accounts for backpressure.
   */
  #deferral: "none" | "text" | "corked" = "none";
  #heldText = "";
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

  /** Whether the kernel has all bytes that were written, so that their buffers may be reused. */
  get isSent(): boolean {
    return this.#socket.writableLength === 0 && this.#socket instanceof Socket;
  }

  /** After `flush`, whether destroying the socket loses nothing: the kernel has all output, and no TLS alert is due. */
  get mayClose(): boolean {
    return this.isSent && !(this.#socket instanceof TLSSocket);
  }

  /**
   * Must be called before a response is written, so that it can be batched with those of other connections.
   */
  beginResponse(): void {
    if (!this.#batcher.countResponse() || this.#deferral !== "none") return;
    this.#deferral = "text";
    this.#batcher.add(this);
  }

  /** Writes a string with one byte per character. */
  writeLatin1(text: string): void {
    if (this.#deferral === "text" && this.#heldText === "" && text.length <= HELD_MAX_BYTES) {
      this.#heldText = text;
      return;
    }
    this.#corkIfDeferred();
    this.#socket.write(text, "latin1");
  }

  /** Writes `bytes`, which must not be modified until they are sent. */
  writeBytes(bytes: Uint8Array): void {
    this.#corkIfDeferred();
    this.#socket.write(bytes);
  }

  /** Flushes all deferred writes. Call it before the socket is ended, destroyed or written to directly. */
  flush(): void {
    this.flushBatch();
    while (this.#socket.writableCorked > 0) this.#socket.uncork();
  }

  flushBatch(): void {
    const deferral = this.#deferral;
    this.#deferral = "none";
    if (deferral === "corked") this.#socket.uncork();
    else this.#writeHeldText();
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

  #corkIfDeferred(): void {
    if (this.#deferral !== "text") return;
    this.#deferral = "corked";
    this.#socket.cork();
    this.#writeHeldText();
  }

  #writeHeldText(): void {
    const text = this.#heldText;
    this.#heldText = "";
    if (text !== "" && !this.isGone) this.#socket.write(text, "latin1");
  }

  /** Closes the connection without sending the pending output. */
  destroy(): void {
    this.#socket.destroy();
  }

  readonly #afterMicrotasks = (): void => {
    process.nextTick(this.#uncork);
  };

  readonly #uncork = (): void => {
    this.#isJoining = false;
    this.#socket.uncork();
  };
}
