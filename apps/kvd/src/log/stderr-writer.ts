// Standard error as the log needs it: a reader that hangs never holds up the process. What it has not
// taken waits in a bounded queue; of a full queue the older half goes, so that the latest lines survive.
//
//   write ──► queue ──► descriptor that never blocks
//                └ full: try again soon; flush waits for it at the end of the process
//
// Streams of Node.js and of logging libraries either block, or leave a thread behind in the write: the
// end of the process would wait for that thread as long as the reader hangs.

import { constants, fstatSync, openSync, writeSync } from "node:fs";
import process from "node:process";
import { isSystemError, systemErrorReason } from "./system-error.ts";

/** Some thousand lines. */
const QUEUE_MAX_BYTES = 1_048_576;
const RETRY_MS = 20;
/** A reader that takes nothing for so long at the end of the process does not get the rest. */
const PATIENCE_MS = 2_000;

/** How many lines nobody can read any more, and why. */
export interface LostLines {
  readonly count: number;
  readonly reason: string;
}

/** A file, pipe, socket or terminal that lines are written to in order. */
export class LogOutput {
  readonly #descriptor: number;
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #lostCount = 0;
  #lostReason = "";
  #retry: NodeJS.Timeout | null = null;
  /** The first of the queue is the rest of a line. */
  #isInsideLine = false;
  /** The rest of the last line was lost: the next one needs a line of its own. */
  #isLineOpen = false;

  /** Told once lines can be written again after some were lost; to be set by who writes the lines. */
  onLost: (lost: LostLines) => void = () => {};

  constructor(descriptor: number) {
    this.#descriptor = withoutWaiting(descriptor);
  }

  /** Writes what the reader takes at once and keeps the rest. Never throws. */
  write(text: string): void {
    const bytes = Buffer.from(text);
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    if (this.#retry === null) this.#drain();
    if (this.#queuedBytes > QUEUE_MAX_BYTES) this.#dropOlderHalf();
  }

  /** Waits, blocking, until all is written or the reader takes nothing for a while. For the end of the process. */
  flush(patienceMs: number = PATIENCE_MS): void {
    const sleeper = new Int32Array(new SharedArrayBuffer(4));
    let left = this.#queuedBytes;
    let giveUpAt = performance.now() + patienceMs;
    this.#drain();
    while (this.#queuedBytes > 0 && performance.now() < giveUpAt) {
      Atomics.wait(sleeper, 0, 0, RETRY_MS);
      this.#drain();
      if (this.#queuedBytes !== left) giveUpAt = performance.now() + patienceMs;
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
    if (hasWritten) this.#tellLost();
  }

  /** How much was written; `busy`: the reader takes nothing just then; `lost`: it can never be written. */
  #tryWrite(bytes: Buffer): number | "busy" | "lost" {
    try {
      if (this.#isLineOpen) writeSync(this.#descriptor, "\n");
      this.#isLineOpen = false;
      return writeSync(this.#descriptor, bytes);
    } catch (error) {
      if (!isSystemError(error)) throw error;
      if (error.code === "EAGAIN") return "busy";
      // A full disk, a reader that has gone: no reason to stop serving.
      if (this.#isInsideLine) this.#isLineOpen = true;
      this.#lose(1, systemErrorReason(error));
      return "lost";
    }
  }

  #dropOlderHalf(): void {
    // The first may be half written: its rest must follow.
    const dropped = this.#queue.splice(1, Math.ceil(this.#queue.length / 2));
    for (const { length } of dropped) this.#queuedBytes -= length;
    this.#lose(dropped.length, "nobody read them in time");
  }

  #lose(count: number, reason: string): void {
    this.#lostCount += count;
    this.#lostReason = reason;
  }

  #tellLost(): void {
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
 * A descriptor for the same place whose writes fail with EAGAIN where they would wait.
 *
 * The mode belongs to what was opened, which the shell and other programs may share, so it is opened once
 * more where the system can do that.
 */
function withoutWaiting(descriptor: number): number {
  if (fstatSync(descriptor).isFile()) return descriptor; // never waits for a reader, and has one position for all writers
  try {
    return openSync(
      `/proc/self/fd/${descriptor}`,
      constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY,
    );
  } catch {
    // A socket, as the journal gives one; a pipe of another user; a system without /proc. Node.js changes the
    // mode of pipes and sockets when it first makes a stream of standard error.
    void process.stderr;
    return descriptor;
  }
}
