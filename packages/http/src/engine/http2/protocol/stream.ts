// One HTTP/2 stream: its state, and flow control in both directions.

import { assert } from "@kv/shared/assert";
import type { FrameWriter } from "./frame-writer.ts";
import {
  DEFAULT_WINDOW_BYTES,
  Flag,
  FrameType,
  Http2Code,
  INT31_MAX,
  NO_BYTES,
  PAYLOAD_MAX_BYTES,
} from "./frames.ts";
import type { HeaderList } from "./header-list.ts";
import { SMALL_RESPONSE_BYTES } from "./limits.ts";
import type { Windows } from "./settings.ts";

/** The session of a stream. */
export interface StreamHost {
  readonly writer: FrameWriter;
  /** The client's SETTINGS_INITIAL_WINDOW_SIZE. */
  readonly initialWindowBytes: number;
  /** The server's windows, and whether it has announced the narrow one. */
  readonly windows: Windows;
  readonly isNarrow: boolean;
  /** Adds to the connection's receive window. A negative size is deducted from later additions. */
  replenish(sizeBytes: number): void;
  /** Called before each DATA frame that takes a response above `SMALL_RESPONSE_BYTES`. */
  onLargeResponse(): void;
  /** Takes up to `sizeBytes` from the connection's window. If it returns 0, it calls `sendFrame` later. */
  takeWindow(stream: Stream, sizeBytes: number): number;
  /** `code` is null if the client needs no RST_STREAM. */
  closeStream(stream: Stream, code: Http2Code | null): void;
}

/** The user of a stream. */
export interface StreamListener {
  /** `chunk` is a view of a larger buffer, or null at the end of the request. */
  onInput(chunk: Buffer | null): void;
  /** Called when a `write` that has returned false is complete. */
  onWritten(): void;
  /** Called once, after the response is complete or either side has reset the stream. `code` is as for `close`. */
  onClosed(code: Http2Code | null): void;
}

/** All methods do nothing once the stream has closed. */
export class Stream {
  readonly id: number;
  readonly headers: HeaderList;
  listener: StreamListener | null = null;
  isClosed = false;
  /** Whether the client has sent its whole request. */
  isInputEnded = false;
  /** The bytes of the current `write`, and how many of them have been sent. Invariant: one `write` is pending at most. */
  output: Uint8Array | null = null;
  sentBytes = 0;
  /** The payload of all DATA frames that have been sent. */
  responseBytes = 0;
  readonly #host: StreamHost;
  /** The send window minus the initial one, so that a change of the setting need not update each stream. */
  #windowOffset = 0;
  /** What the client may still send, counted from the wide initial window. Invariant: only DATA lowers it. */
  #receiveWindow: number;
  /** Invariant: once it is set, narrowing leaves the client a window, so a pending read never waits for memory. */
  #isBeingRead = false;
  /** What `openWhole` has added to the connection's window until the request ends. Invariant: there is one loan at most. */
  #loanBytes = 0;
  /** What is missing of the request's content-length, or null if it has none. */
  #missingBytes: number | null;
  #trailers: Uint8Array | null = null;
  #isDiscarding = false;
  #isOutputEnded = false;

  constructor(id: number, headers: HeaderList, host: StreamHost) {
    const length = headers.get("content-length");
    this.id = id;
    this.headers = headers;
    this.#host = host;
    this.#receiveWindow = host.windows.streamBytes;
    this.#missingBytes = length === undefined ? null : Number(length);
  }

  /** Whether the client sends only what `refillWindow` and `openWhole` ask for. */
  get isNarrow(): boolean {
    return this.#host.isNarrow;
  }

  /** Sends the response's header block. */
  respond(block: Uint8Array): void {
    if (!this.isClosed) this.#host.writer.headers(this.id, block, false);
  }

  /** Returns false if some bytes must wait. The caller must then wait for `onWritten` before it writes again. */
  write(bytes: Uint8Array): boolean {
    if (this.isClosed || bytes.length === 0) return true;
    assert(this.output === null, "a write waits for the previous one");
    this.output = bytes;
    this.sentBytes = 0;
    while (this.output !== null) if (!this.#sendData(bytes)) return false;
    return true;
  }

  /** Sends the last header block after the pending output, and closes the stream. `NO_BYTES` stands for no trailers. */
  end(block: Uint8Array): void {
    if (this.isClosed) return;
    this.#trailers = block;
    if (this.output !== null) return;
    if (block === NO_BYTES) this.#host.writer.frame(FrameType.Data, Flag.EndStream, this.id, block);
    else this.#host.writer.headers(this.id, block, true);
    this.#isOutputEnded = true;
    if (this.isInputEnded) this.close(null);
    else if (!this.#isDiscarding) this.close(Http2Code.NoError);
  }

  /**
   * Discards the rest of the request. The stream then stays open after `end` until the request ends, because curl 7.88
   * reports an error instead of a complete response if a reset follows it.
   */
  discardInput(): void {
    this.#isDiscarding = true;
    this.refillWindow();
  }

  /** Closes the stream, with RST_STREAM unless `code` is null. */
  close(code: Http2Code | null): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.output = null;
    this.#endLoan();
    this.#host.closeStream(this, code !== null && this.#isOutputEnded ? Http2Code.NoError : code);
    this.listener?.onClosed(code);
  }

  /** Lets the client send the `sizeBytes` that are missing of its request without another round trip. */
  openWhole(sizeBytes: number): void {
    if (this.isClosed || this.isInputEnded) return;
    assert(this.#loanBytes === 0 && sizeBytes >= 0, "a stream gets one loan, for the bytes that are missing");
    const wantedBytes = this.#withheldBytes + sizeBytes;
    this.#openWindow(wantedBytes + DEFAULT_WINDOW_BYTES, wantedBytes + 1);
    this.#host.replenish((this.#loanBytes = sizeBytes));
  }

  /** Restores the window once the client has used half of it: the wide one, or 64 KiB while the session is narrow. */
  refillWindow(): void {
    const sizeBytes = this.isNarrow ? DEFAULT_WINDOW_BYTES : this.#host.windows.streamBytes;
    this.#isBeingRead = true;
    this.#openWindow(this.#withheldBytes + sizeBytes, this.#withheldBytes + sizeBytes / 2);
  }

  onNarrowed(): void {
    if (this.#isBeingRead) this.refillWindow();
  }

  /** Sends one frame of the pending output. Returns whether it could and more is pending. */
  sendFrame(): boolean {
    if (this.output === null || !this.#sendData(this.output)) return false;
    if (this.output !== null) return true;
    if (this.#trailers === null) this.listener?.onWritten();
    else this.end(this.#trailers);
    return false;
  }

  /** `frameBytes` is the length of the frame, which includes its padding. */
  onData(chunk: Buffer, frameBytes: number): void {
    if (this.isInputEnded) return this.close(Http2Code.StreamClosed);
    if ((this.#receiveWindow -= frameBytes) < 0) return this.close(Http2Code.FlowControl);
    if (this.#missingBytes !== null && (this.#missingBytes -= chunk.length) < 0)
      return this.close(Http2Code.Protocol);
    if (this.#isDiscarding) this.refillWindow();
    else if (chunk.length > 0) this.listener?.onInput(chunk);
    // No listener reads the padding, so none would reopen the window for it.
    const restoredBytes = this.#receiveWindow + frameBytes - chunk.length;
    this.#openWindow(restoredBytes, restoredBytes);
  }

  onInputEnd(): void {
    if (this.isClosed) return;
    if (this.#isOutputEnded) return this.close(null);
    if (this.#missingBytes !== null && this.#missingBytes > 0) return this.close(Http2Code.Protocol);
    this.isInputEnded = true;
    this.#endLoan();
    this.listener?.onInput(null);
  }

  onWindowUpdate(sizeBytes: number): void {
    this.#windowOffset += sizeBytes;
    if (sizeBytes === 0) this.close(Http2Code.Protocol);
    else if (this.#host.initialWindowBytes + this.#windowOffset > INT31_MAX)
      this.close(Http2Code.FlowControl);
  }

  /** The part of `#receiveWindow` that the narrow setting takes from the client. */
  get #withheldBytes(): number {
    return this.isNarrow ? this.#host.windows.streamBytes - this.#host.windows.narrowBytes : 0;
  }

  /** Lets the client send `sizeBytes` more than it has, unless it may still send `minBytes`. */
  #openWindow(sizeBytes: number, minBytes: number): void {
    if (this.isClosed || this.isInputEnded || this.#receiveWindow >= minBytes) return;
    assert(sizeBytes > this.#receiveWindow, "a window update is positive");
    this.#host.writer.word(FrameType.WindowUpdate, this.id, sizeBytes - this.#receiveWindow);
    this.#receiveWindow = sizeBytes;
  }

  #endLoan(): void {
    if (this.#loanBytes > 0) this.#host.replenish(-this.#loanBytes);
    this.#loanBytes = 0;
  }

  #sendData(output: Uint8Array): boolean {
    const host = this.#host;
    const start = this.sentBytes;
    const windowBytes = host.initialWindowBytes + this.#windowOffset;
    if (windowBytes <= 0) return false;
    const count = host.takeWindow(this, Math.min(output.length - start, PAYLOAD_MAX_BYTES, windowBytes));
    if (count === 0) return false;
    assert(count <= windowBytes && start + count <= output.length, "DATA fits its window and its write");
    this.#windowOffset -= count;
    if ((this.responseBytes += count) > SMALL_RESPONSE_BYTES) host.onLargeResponse();
    if ((this.sentBytes += count) === output.length) this.output = null;
    const payload = count === output.length ? output : output.subarray(start, start + count);
    host.writer.frame(FrameType.Data, 0, this.id, payload);
    return true;
  }
}
