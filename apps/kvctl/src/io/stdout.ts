// Writes synchronously to stdout or stderr. Node.js's streams take 4 to 9 ms to load, and synchronous writes
// let the program exit as soon as its work is done.

import { constants, fstatSync, openSync, writeSync } from "node:fs";
import type { Writable } from "node:stream";
import { KvctlError, codeOf, messageOf } from "../errors/kvctl-error.ts";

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

  write(data: string | Uint8Array): void {
    if (this.#stream === null) this.#writeNow(Buffer.from(data));
    else this.#stream.write(data);
  }

  /** Makes later writes non-blocking, so that a stalled reader does not stall the program. */
  neverBlock(): void {
    this.#stream ??= this.#options.openStream().on("error", (error) => this.#fail(error));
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
      this.neverBlock();
      this.#stream?.write(rest);
    }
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

/**
 * Opens a stream for `openStream`, using `shared` for anything but a pipe.
 *
 * A stream sets O_NONBLOCK on the open file description, which could make a service started by the same
 * script lose output or crash. A pipe is therefore reopened.
 */
export function openPrivateStream(fd: number, shared: () => Writable): Writable {
  const own = reopenPipe(fd);
  if (own === null) return shared();
  const { Socket } = process.getBuiltinModule("node:net");
  return new Socket({ fd: own, readable: false, writable: true });
}

function reopenPipe(fd: number): number | null {
  try {
    if (!fstatSync(fd).isFIFO()) return null;
    return openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK);
  } catch {
    return null; // another user's pipe, no reader, or no /proc
  }
}
