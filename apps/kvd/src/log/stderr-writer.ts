// A non-blocking writer for stderr, so that a stalled log reader never stalls the process. Unwritten lines
// wait in a bounded queue. On overflow the older half is dropped, which keeps the newest lines.
//
//   write ──► queue ──► non-blocking descriptor
//                └ EAGAIN: retry on a timer; flush waits at exit
//
// Streams from Node.js and logging libraries either block or leave a thread stuck in write(2), which keeps
// the process from exiting while the reader is stalled.

import { constants, fstatSync, openSync, writeSync } from "node:fs";
import process from "node:process";
import { isSystemError, systemErrorReason } from "./system-error.ts";

/** Holds several thousand lines. */
const QUEUE_MAX_BYTES = 1_048_576;
const RETRY_MS = 20;
/** At exit, the remaining lines are dropped if the reader makes no progress for this long. */
const FLUSH_TIMEOUT_MS = 2_000;

export interface LostLines {
  readonly count: number;
  readonly reason: string;
}

/** Writes lines in order to a file, pipe, socket or terminal. */
export class StderrWriter {
  readonly #descriptor: number;
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #lostCount = 0;
  #lostReason = "";
  #retry: NodeJS.Timeout | null = null;
  /** True if the head of the queue is a partly written line. */
  #isInsideLine = false;
  /** True if the end of the last line was lost, so that the next write must start with a newline. */
  #isLineOpen = false;

  /** Called when writing resumes after lines were dropped. The logger sets it. */
  onLost: (lost: LostLines) => void = () => {};

  constructor(descriptor: number) {
    this.#descriptor = nonBlocking(descriptor);
  }

  /** Writes as much as the reader accepts immediately and queues the rest. Never throws. */
  write(text: string): void {
    const bytes = Buffer.from(text);
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    if (this.#retry === null) this.#drain();
    if (this.#queuedBytes > QUEUE_MAX_BYTES) this.#dropOlderHalf();
  }

  /**
   * Blocks until the queue is empty or the reader makes no progress for `timeoutMs`. Call it before exiting.
   */
  flush(timeoutMs: number = FLUSH_TIMEOUT_MS): void {
    const sleeper = new Int32Array(new SharedArrayBuffer(4));
    let left = this.#queuedBytes;
    let deadline = performance.now() + timeoutMs;
    this.#drain();
    while (this.#queuedBytes > 0 && performance.now() < deadline) {
      Atomics.wait(sleeper, 0, 0, RETRY_MS);
      this.#drain();
      if (this.#queuedBytes !== left) deadline = performance.now() + timeoutMs;
      left = this.#queuedBytes;
    }
  }

  #drain(): void {
    this.#stopRetrying();
    let hasWritten = false;
    while (this.#queue.length > 0) {
      const first = this.#queue[0]!;
      const written = this.#tryWrite(first);
      if (written === "busy") {
        this.#retry = setTimeout(() => this.#drain(), RETRY_MS).unref();
        return;
      }
      hasWritten = written !== "lost";
      const size = written === "lost" ? first.length : written;
      this.#queuedBytes -= size;
      this.#isInsideLine = size < first.length;
      if (this.#isInsideLine) this.#queue[0] = first.subarray(size);
      else this.#queue.shift();
    }
    if (hasWritten) this.#reportLost();
  }

  /** Returns the number of bytes written, `busy` if the write would block, or `lost` if it failed. */
  #tryWrite(bytes: Buffer): number | "busy" | "lost" {
    try {
      if (this.#isLineOpen) writeSync(this.#descriptor, "\n");
      this.#isLineOpen = false;
      return writeSync(this.#descriptor, bytes);
    } catch (error) {
      if (!isSystemError(error)) throw error;
      if (error.code === "EAGAIN") return "busy";
      // A full disk or a closed reader must not stop the server.
      if (this.#isInsideLine) this.#isLineOpen = true;
      this.#lose(1, systemErrorReason(error));
      return "lost";
    }
  }

  #dropOlderHalf(): void {
    // Keep the first entry, which may be partly written.
    const dropped = this.#queue.splice(1, Math.ceil(this.#queue.length / 2));
    for (const { length } of dropped) this.#queuedBytes -= length;
    this.#lose(dropped.length, "reader too slow");
  }

  #lose(count: number, reason: string): void {
    this.#lostCount += count;
    this.#lostReason = reason;
  }

  #reportLost(): void {
    if (this.#lostCount === 0) return;
    const lost = { count: this.#lostCount, reason: this.#lostReason };
    this.#lostCount = 0;
    this.onLost(lost);
  }

  #stopRetrying(): void {
    if (this.#retry !== null) clearTimeout(this.#retry);
    this.#retry = null;
  }
}

/**
 * Returns a non-blocking descriptor for the same destination.
 *
 * O_NONBLOCK belongs to the open file description, which the shell and other programs may share. The
 * destination is therefore reopened where the system allows it.
 */
export function nonBlocking(descriptor: number): number {
  // Regular files never wait for a reader, and reopening one would lose the shared file offset.
  if (fstatSync(descriptor).isFile()) return descriptor;
  try {
    return openSync(
      `/proc/self/fd/${descriptor}`,
      constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY,
    );
  } catch {
    // Reopening fails for sockets such as journald's, for another user's pipe, and without /proc. Node.js
    // makes pipes and sockets non-blocking when their stream is first accessed.
    void (descriptor === 1 ? process.stdout : process.stderr);
    return descriptor;
  }
}
