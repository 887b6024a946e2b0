// Writes synchronously to stdout or stderr. Node.js's streams take 4 to 9 ms to load, and synchronous writes
// let the program exit as soon as its work is done.

import { constants, fstatSync, openSync, write, writeSync } from "node:fs";
import type { Writable } from "node:stream";
import { messageOf } from "@kv/shared/error-message";
import { KvctlError, codeOf } from "../errors/kvctl-error.ts";
import { isTerminal } from "./terminal.ts";

/** The errors for a closed pipe, and for a socket whose reader left unread data. */
const READER_GONE: ReadonlySet<unknown> = new Set(["EPIPE", "ECONNRESET"]);

export interface StandardStreamOptions {
  readonly fd: number;
  /** Opens a Node.js stream on the descriptor, for non-blocking writes. */
  readonly openStream: () => Writable;
  /** Called when the reader has closed its end. Later output is lost. */
  readonly onReaderGone: () => void;
  /** Called for each other write error, such as a full disk or a closed descriptor. */
  readonly onFailure: (error: KvctlError) => void;
}

export class StandardStream {
  readonly #options: StandardStreamOptions;
  #stream: Writable | null = null;

  constructor(options: StandardStreamOptions) {
    this.#options = options;
  }

  /** Whether writes may complete later, so that the program must await {@link written} before it exits. */
  get isQueueing(): boolean {
    return this.#stream !== null;
  }

  write(data: string | Uint8Array): void {
    if (this.#stream === null) this.#writeNow(Buffer.from(data));
    else this.#stream.write(data);
  }

  /** Queues later writes, so that a stalled reader does not stall the program. Node.js cannot do so for a terminal. */
  neverBlock(): void {
    if (!isTerminal(this.#options.fd)) this.#open();
  }

  /** Resolves when all pending writes have completed or failed. */
  async written(): Promise<void> {
    const stream = this.#stream;
    if (stream !== null) await new Promise<void>((resolve) => stream.write("", () => resolve()));
  }

  #writeNow(bytes: Buffer): void {
    let rest = bytes;
    try {
      while (rest.length > 0) rest = rest.subarray(writeSync(this.#options.fd, rest));
    } catch (cause) {
      if (codeOf(cause) !== "EAGAIN") {
        this.#fail(cause);
        return;
      }
      // Another process that shares the descriptor has made it non-blocking.
      this.#open().write(rest);
    }
  }

  #open(): Writable {
    return (this.#stream ??= this.#options.openStream().on("error", (error) => this.#fail(error)));
  }

  #fail(cause: unknown): void {
    if (READER_GONE.has(codeOf(cause))) {
      this.#options.onReaderGone();
      return;
    }
    const message = `Error:  cannot write output: ${messageOf(cause)}`;
    this.#options.onFailure(new KvctlError("E_FILE", message, { cause }));
  }
}

/** The streams by inode. After `2>&1`, stdout and stderr share one, which keeps their output in order. */
const threadStreams = new Map<number, Writable>();

/**
 * Opens a stream for `openStream`, using `shared` for a file or a terminal.
 *
 * Node.js's stream for a pipe or socket sets O_NONBLOCK on the open file description, so other programs that share
 * it would lose output or crash. A pipe is therefore reopened. If that is impossible, a thread does the writing.
 */
export function openPrivateStream(fd: number, shared: () => Writable): Writable {
  const stat = fstatSync(fd);
  if (process.platform === "win32" || !(stat.isFIFO() || stat.isSocket())) return shared();
  const { Socket } = process.getBuiltinModule("node:net");
  try {
    const own = openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK);
    return new Socket({ fd: own, readable: false, writable: true });
  } catch {
    // a socket, another user's pipe, no reader, or no /proc
    const stream = threadStreams.get(stat.ino) ?? openThreadStream(fd, shared);
    if (stat.ino !== 0) threadStreams.set(stat.ino, stream);
    return stream;
  }
}

function openThreadStream(fd: number, shared: () => Writable): Writable {
  let overflow: Writable | undefined;
  const writeAll = (bytes: Buffer, done: (error?: Error | null) => void): void =>
    write(fd, bytes, (error, count) => {
      // If the descriptor is already non-blocking, Node.js's stream does no harm. `done` gets its errors.
      if (error?.code === "EAGAIN") (overflow ??= shared().on("error", () => undefined)).write(bytes, done);
      else if (error !== null || count === bytes.length) done(error);
      else writeAll(bytes.subarray(count), done);
    });
  return new (process.getBuiltinModule("node:stream").Writable)({
    writev: (chunks, done) => writeAll(Buffer.concat(chunks.map(({ chunk }) => chunk)), done),
  });
}
