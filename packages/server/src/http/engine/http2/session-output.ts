// Writes the output of an HTTP/2 session to its socket. Hot path.
//
// node:http2 writes a response's trailers two event-loop iterations after its message. A client cannot use the one
// without the other, so a small message waits for its trailers. That saves both sides a system call and a wake-up.

import type { Writable } from "node:stream";

/** Output up to this size is copied into one buffer, and may wait for trailers. */
const SMALL_BYTES = 16_384;

export class SessionOutput {
  readonly #socket: Writable;
  #held: Buffer[] = [];
  #heldBytes = 0;
  /** Whether trailers follow the next output, and whether they followed the previous one. */
  #areTrailersDue = false;
  #wereTrailersDue = false;

  constructor(socket: Writable) {
    this.#socket = socket;
  }

  /** Announces that trailers follow the next output. If they may never come, call `cancelWait`. */
  expectTrailers(): void {
    this.#areTrailersDue = true;
  }

  /** Calls `done` when the session may write again. After an error, the socket closes the session. */
  write(chunks: readonly { readonly chunk: Buffer }[], done: () => void): void {
    // Output that completes earlier calls never waits.
    const mayWait = this.#areTrailersDue && !this.#wereTrailersDue;
    this.#wereTrailersDue = this.#areTrailersDue;
    this.#areTrailersDue = false;
    for (const { chunk } of chunks) {
      this.#held.push(chunk);
      this.#heldBytes += chunk.length;
    }
    if (mayWait && this.#heldBytes <= SMALL_BYTES) done();
    else this.#flush(() => done());
  }

  /** Stops waiting for trailers, and writes the output that was waiting. */
  cancelWait(): void {
    this.#areTrailersDue = false;
    if (this.#held.length > 0) this.#flush();
  }

  #flush(done?: () => void): void {
    const chunks = this.#heldBytes <= SMALL_BYTES ? [Buffer.concat(this.#held, this.#heldBytes)] : this.#held;
    this.#held = [];
    this.#heldBytes = 0;
    const last = chunks.pop()!;
    this.#socket.cork();
    for (const chunk of chunks) this.#socket.write(chunk);
    this.#socket.write(last, done);
    this.#socket.uncork();
  }
}
