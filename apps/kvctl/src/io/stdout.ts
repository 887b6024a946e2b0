// Standard output or standard error, written at once. Node's own streams take 4 to 9 ms to load, and with nothing
// left to be written the program can end where its work does.

import { constants, fstatSync, openSync, writeSync } from "node:fs";
import type { Writable } from "node:stream";
import { KvctlError } from "./errors.ts";

/** A pipe whose other end is closed; a socket, too, when the reader left without reading all of it. */
const READER_GONE: ReadonlySet<unknown> = new Set(["EPIPE", "ECONNRESET"]);

/** What a {@link StandardStream} needs. */
export interface StandardStreamOptions {
  readonly fd: number;
  /** Node's stream on it, for a reader that has to be waited for. */
  readonly openStream: () => Writable;
  /** Called when nobody reads any more; what is written is lost from then on. */
  readonly onReaderGone: () => void;
  /** What else can fail: a full disk, a descriptor that is closed. Called once for each time. */
  readonly onFailure: (error: KvctlError) => void;
}

/** Writes text to a file descriptor. */
export class StandardStream {
  readonly #options: StandardStreamOptions;
  #stream: Writable | null = null;

  constructor(options: StandardStreamOptions) {
    this.#options = options;
  }

  write(text: string): void {
    if (this.#stream === null) this.#writeNow(Buffer.from(text, "utf8"));
    else this.#stream.write(text);
  }

  /** From now on a reader that does not read holds up nothing but the text. */
  neverBlock(): void {
    this.#stream ??= this.#options.openStream().on("error", (error) => this.#fail(error));
  }

  /** Resolves when all is written, or failed. */
  async written(): Promise<void> {
    const stream = this.#stream;
    if (stream !== null) await new Promise<void>((resolve) => stream.write("", () => resolve()));
  }

  #writeNow(bytes: Buffer): void {
    let rest = bytes;
    try {
      while (rest.length > 0) rest = rest.subarray(writeSync(this.#options.fd, rest));
    } catch (cause) {
      if (errorCode(cause) !== "EAGAIN") {
        this.#fail(cause);
        return;
      }
      // The descriptor is shared with somebody who does not want to be blocked by it.
      this.neverBlock();
      this.#stream?.write(rest);
    }
  }

  #fail(cause: unknown): void {
    if (READER_GONE.has(errorCode(cause))) {
      this.#options.onReaderGone();
      return;
    }
    const reason = cause instanceof Error ? cause.message : String(cause);
    const message = `Error:  what there is to say cannot be written: ${reason}`;
    this.#options.onFailure(new KvctlError("E_FILE", message, { cause }));
  }
}

/**
 * Node's stream on a descriptor, for `openStream`; `shared` makes that of what is no pipe.
 *
 * A stream has writes fail where they would wait, and that mode belongs to what was opened: a service that the same script
 * has started would lose lines, or end. So a pipe is opened once more.
 */
export function streamApart(fd: number, shared: () => Writable): Writable {
  const own = openApart(fd);
  if (own === null) return shared();
  const { Socket } = process.getBuiltinModule("node:net");
  return new Socket({ fd: own, readable: false, writable: true });
}

function openApart(fd: number): number | null {
  try {
    if (!fstatSync(fd).isFIFO()) return null;
    return openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK);
  } catch {
    return null; // a pipe of another user, or one that nobody reads; a system without /proc
  }
}

function errorCode(cause: unknown): unknown {
  return cause instanceof Error && "code" in cause ? cause.code : null;
}
