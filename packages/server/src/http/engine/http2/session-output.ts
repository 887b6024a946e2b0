// Writes the output of an HTTP/2 session to its socket. Hot path.
//
// node:http2 writes a response's trailers a few event-loop iterations after its message. A client cannot use the one
// without the other, so a small message waits for its trailers. That saves both sides a system call and a wake-up.

import type { Writable } from "node:stream";

/** Output up to this size is copied into one buffer, and may wait for trailers. */
const SMALL_BYTES = 16_384;

/** Trailers do not follow if the call is reset, or if flow control stops its message. */
const TRAILERS_WAIT_MAX_MS = 25;

export class SessionOutput {
  readonly #socket: Writable;
  #held: Buffer[] = [];
  #heldBytes = 0;
  #areTrailersDue = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(socket: Writable) {
    this.#socket = socket;
  }

  /** Announces that the next output has a message whose trailers follow it. */
  expectTrailers(): void {
    this.#areTrailersDue = true;
  }

  /** Calls `done` when the session may write again. After an error, the socket closes the session. */
  write(chunks: readonly { readonly chunk: Buffer }[], done: () => void): void {
    const mayWait = this.#areTrailersDue && this.#held.length === 0;
    this.#areTrailersDue = false;
    for (const { chunk } of chunks) {
      this.#held.push(chunk);
      this.#heldBytes += chunk.length;
    }
    if (!mayWait || this.#heldBytes > SMALL_BYTES) return this.flush(() => done());
    this.#timer = setTimeout(() => this.flush(), TRAILERS_WAIT_MAX_MS);
    done();
  }

  /** Writes the output that is waiting, if any. */
  flush(done?: () => void): void {
    clearTimeout(this.#timer);
    const chunks = this.#held;
    if (chunks.length === 0) return;
    const isSmall = this.#heldBytes <= SMALL_BYTES;
    this.#held = [];
    this.#heldBytes = 0;
    if (isSmall) return void this.#socket.write(Buffer.concat(chunks), done);
    const last = chunks.pop()!;
    this.#socket.cork();
    for (const chunk of chunks) this.#socket.write(chunk);
    this.#socket.write(last, done);
    this.#socket.uncork();
  }
}
