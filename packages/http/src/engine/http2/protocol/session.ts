// The server side of an HTTP/2 connection (RFC 9113), without push and priorities. It knows neither gRPC nor timers,
// and parses its input only when it is asked to. Hot path.

import { assert } from "@kv/shared/assert";
import { ChurnMap } from "../../../runtime/churn-map.ts";
import type { WriteBatcher } from "../../kv/write-batcher.ts";
import { FrameReader, type Frame } from "./frame-reader.ts";
import { FrameWriter, type OutputSocket } from "./frame-writer.ts";
import {
  check,
  ConnectionError,
  Flag,
  FrameType,
  Http2Code,
  PAYLOAD_MAX_BYTES,
  Setting,
  SETTING_BYTES,
} from "./frames.ts";
import { DEFAULT_WINDOW_BYTES, INT31_MAX, NO_BYTES } from "./frames.ts";
import type { HeaderList } from "./header-list.ts";
import { HeaderReader } from "./header-reader.ts";
import * as limits from "./limits.ts";
import { encodeSettings, ownSettings, type Windows } from "./settings.ts";
import { Stream, type StreamHost } from "./stream.ts";

const PRIORITY_BYTES = 5;
const FRAME_SIZE_SETTING_MAX = 2 ** 24 - 1;

/** Smaller DATA frames of a closed stream count as overhead. A client may have a window of larger ones in flight. */
const DISCARDED_DATA_MIN_BYTES = 1_024;

/** The reply to this PING shows that the client has read the first GOAWAY. */
const SHUTDOWN_PING = Buffer.from("shutdown");

/** The user of a session. */
export interface SessionListener {
  /** Called for a well-formed request. Its `headers` are incomplete if they exceed `HEAD_SIZE_MAX_BYTES`. */
  onStream(stream: Stream): void;
  onPingReply(payload: Buffer): void;
  /** Called after each write to the socket, which may have changed `canParse`. */
  onWritten(): void;
  /** Called once, when the last frame has been written. `error` is the client's violation, if there was one. */
  onEnd(error: ConnectionError | null): void;
}

export class Session implements StreamHost {
  readonly writer: FrameWriter;
  /** The open streams, oldest first. */
  readonly streams: ChurnMap<number, Stream> = new ChurnMap();
  readonly windows: Windows;
  isNarrow = false;
  initialWindowBytes: number = DEFAULT_WINDOW_BYTES;
  readonly #listener: SessionListener;
  readonly #reader = new FrameReader();
  readonly #headers: HeaderReader;
  /** Streams that wait for the connection's window or for the socket. They send one frame in turn. */
  readonly #waiting = new Set<Stream>();
  /** The connection's send window. Invariant: it is never negative, because SETTINGS changes only those of streams. */
  #windowBytes = DEFAULT_WINDOW_BYTES;
  #hasWiderWindows = false;
  /** What the connection's window lacks. It is negative while the client still has a loan that has ended. */
  #owedBytes = 0;
  /** Invariant: the client gets `duplexBytes` once, ahead of every DATA frame that makes a response large. */
  #isDuplex = false;
  #lastId = 0;
  /** Frames of streams up to this ID may have been sent before the client saw our RST_STREAM. */
  #lastResetId = 0;
  /** How far the first GOAWAY has got. Once it is `acknowledged`, no new stream is on its way. */
  #shutdown: "none" | "announced" | "acknowledged" = "none";
  /** The last stream that is served, once the final GOAWAY has been sent. */
  #finalId: number | null = null;
  #isEnded = false;
  #allowedFrames = 0;
  #refilledAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    socket: OutputSocket & { readonly remoteAddress?: string | undefined },
    batcher: Pick<WriteBatcher, "add">,
    listener: SessionListener,
    windows: Windows,
    streamLimit: number = limits.STREAMS_MAX,
  ) {
    this.windows = windows;
    this.#listener = listener;
    this.#headers = new HeaderReader(socket.remoteAddress);
    this.writer = new FrameWriter(socket, batcher, () => {
      this.#allowedFrames++; // a client that waits for each reply may ping at any rate
      this.#sendWaiting();
      listener.onWritten();
    });
    this.writer.frame(
      FrameType.Settings,
      0,
      0,
      ownSettings(windows, Math.min(streamLimit, limits.STREAMS_MAX)),
    );
    this.writer.word(FrameType.WindowUpdate, 0, windows.connectionBytes - DEFAULT_WINDOW_BYTES);
  }

  get hasInput(): boolean {
    return this.#reader.hasInput;
  }

  /** Whether the client has read the GOAWAY of `drain`. */
  get isDrainAcknowledged(): boolean {
    return this.#shutdown === "acknowledged";
  }

  /** Whether there is input, and the client has read enough of the output. */
  get canParse(): boolean {
    return this.#reader.hasInput && !this.writer.isStuck;
  }

  /** Adds input, which starts after the preface. */
  append(chunk: Buffer): void {
    if (!this.#isEnded) this.#reader.append(chunk);
  }

  /** Processes up to `SLICE_FRAMES` frames. */
  parse(): void {
    try {
      for (let count = 0; count < limits.SLICE_FRAMES; count++) {
        const frame = this.#reader.next();
        if (frame === null) break;
        this.#onFrame(frame);
      }
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.#goAway((this.#finalId ??= this.#lastId), error.code, error.message);
      this.end(error);
    }
    // Go's net/http can send a request just after its reply to the PING, so the session first parses all input.
    if (this.isDrainAcknowledged && this.streams.size === 0 && !this.hasInput) this.close();
    if (this.#hasWiderWindows)
      for (const [, stream] of this.streams) if (stream.output !== null) this.#waiting.add(stream);
    this.#hasWiderWindows = false;
    this.#sendWaiting();
  }

  /**
   * Changes the initial window of all streams. Those that have called `refillWindow` stay open. The wide window is
   * still enforced, because the client learns of the change only after a round trip.
   */
  setNarrow(isNarrow: boolean): void {
    const { streamBytes, narrowBytes } = this.windows;
    if (isNarrow === this.isNarrow || this.#isEnded) return;
    this.isNarrow = isNarrow;
    this.#allowedFrames++; // for the client's acknowledgement
    const setting = [Setting.InitialWindowSize, isNarrow ? narrowBytes : streamBytes] as const;
    this.writer.frame(FrameType.Settings, 0, 0, encodeSettings([setting]));
    if (isNarrow) for (const [, stream] of this.streams) stream.onNarrowed();
  }

  replenish(sizeBytes: number): void {
    this.#owedBytes += sizeBytes;
    if (this.#owedBytes < Math.min(limits.WINDOW_STEP_BYTES, this.windows.connectionBytes / 4)) return;
    this.writer.word(FrameType.WindowUpdate, 0, this.#owedBytes);
    this.#owedBytes = 0;
  }

  onLargeResponse(): void {
    if (!this.#isDuplex) this.writer.word(FrameType.WindowUpdate, 0, this.windows.duplexBytes);
    this.#isDuplex = true;
  }

  /**
   * Sends the first GOAWAY of RFC 9113, section 6.8, which stops the client from opening streams but refuses none that
   * is on its way. The session closes once the client has read it and no stream is open.
   */
  drain(): void {
    if (this.#shutdown !== "none" || this.#finalId !== null) return;
    this.#shutdown = "announced";
    this.#goAway(INT31_MAX, Http2Code.NoError, "");
    this.writer.frame(FrameType.Ping, 0, 0, SHUTDOWN_PING);
  }

  /** Sends the final GOAWAY, refuses new streams, and ends after the last open one. */
  close(): void {
    if (this.#finalId === null) this.#goAway((this.#finalId = this.#lastId), Http2Code.NoError, "");
    if (this.streams.size === 0) this.end();
  }

  /** Closes all streams, and writes the waiting frames. It is idempotent. */
  end(error: ConnectionError | null = null): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#reader.clear();
    this.#headers.clear();
    for (const [, stream] of this.streams) stream.close(null);
    this.writer.flush(true);
    this.#listener.onEnd(error);
  }

  takeWindow(stream: Stream, sizeBytes: number): number {
    if (!this.#canSend) {
      this.#waiting.add(stream);
      return 0;
    }
    const count = Math.min(sizeBytes, this.#windowBytes);
    this.#windowBytes -= count;
    assert(count > 0 && this.#windowBytes >= 0, "DATA fits the connection's window");
    this.#allowedFrames += limits.OVERHEAD_FRAMES.earned;
    return count;
  }

  closeStream(stream: Stream, code: Http2Code | null): void {
    if (code !== null) this.#reset(stream.id, code);
    this.streams.delete(stream.id);
    if (this.#waiting.size > 0) this.#waiting.delete(stream);
    if (this.streams.size > 0 || this.#isEnded) return;
    if (this.#finalId !== null || (this.isDrainAcknowledged && !this.hasInput)) this.close();
  }

  get #canSend(): boolean {
    return this.#windowBytes > 0 && this.writer.hasCapacity;
  }

  #sendWaiting(): void {
    if (this.#waiting.size === 0) return;
    for (const stream of this.#waiting) {
      if (!this.#canSend) return;
      this.#waiting.delete(stream);
      if (stream.sendFrame()) this.#waiting.add(stream); // the loop reaches it again after the others
    }
  }

  #onFrame(frame: Frame): void {
    this.#headers.checkOrder(frame);
    const { type, streamId } = frame;
    if (type === FrameType.Data) return this.#onData(frame);
    if (type === FrameType.Headers || type === FrameType.Continuation) return this.#onHeaders(frame);
    this.#countOverhead();
    if (type === FrameType.WindowUpdate) return this.#onWindowUpdate(frame);
    if (type === FrameType.RstStream) {
      checkLength(frame, 4);
      return this.#streamOf(streamId)?.close(null);
    }
    if (type === FrameType.Priority) {
      checkLength(frame, PRIORITY_BYTES);
      return checkPriority(frame, frame.start);
    }
    if (type > FrameType.Continuation) return; // an extension
    check(type !== FrameType.PushPromise, Http2Code.Protocol, "a client cannot push");
    check(streamId === 0, Http2Code.Protocol, "a connection's frame has a stream ID");
    if (type === FrameType.Settings) this.#onSettings(frame);
    else if (type === FrameType.Ping) this.#onPing(frame);
    // After its GOAWAY, the client closes the connection itself.
    else check(frame.end - frame.start >= 8, Http2Code.FrameSize, "a frame has the wrong length");
  }

  #onData(frame: Frame): void {
    const { flags, streamId, bytes, start, end } = frame;
    const stream = this.#streamOf(streamId);
    const chunk = bytes.subarray(contentStart(frame), contentEnd(frame, 0));
    this.replenish(end - start);
    if (stream === undefined) {
      if (chunk.length < DISCARDED_DATA_MIN_BYTES) this.#countOverhead();
      if (streamId > this.#lastResetId) this.#reset(streamId, Http2Code.StreamClosed);
      return;
    }
    if (chunk.length === 0) this.#countOverhead();
    else this.#allowedFrames += limits.OVERHEAD_FRAMES.earned;
    stream.onData(chunk, end - start);
    if ((flags & Flag.EndStream) !== 0) stream.onInputEnd();
  }

  #onHeaders(frame: Frame): void {
    let { start, end } = frame;
    if (frame.type === FrameType.Continuation) this.#countOverhead();
    else {
      check(frame.streamId % 2 === 1, Http2Code.Protocol, "a client's stream ID must be odd");
      const priorityBytes = (frame.flags & Flag.Priority) === 0 ? 0 : PRIORITY_BYTES;
      end = contentEnd(frame, priorityBytes);
      start = contentStart(frame);
      if (priorityBytes > 0) checkPriority(frame, start);
      start += priorityBytes;
    }
    const list = this.#headers.read(frame, start, end);
    if (list === null) return;
    const { streamId, flags } = this.#headers;
    if (streamId > this.#lastId) this.#open(streamId, list, (flags & Flag.EndStream) !== 0);
    else this.#onTrailers(streamId, list.isValidTrailers && (flags & Flag.EndStream) !== 0);
  }

  #open(id: number, headers: HeaderList, isInputEnded: boolean): void {
    this.#lastId = id;
    if (!headers.isValidRequest) {
      this.#countOverhead();
      return this.#reset(id, Http2Code.Protocol);
    }
    this.#allowedFrames += limits.OVERHEAD_FRAMES.earned;
    if (this.#finalId !== null || this.streams.size >= limits.STREAMS_MAX)
      return this.#reset(id, Http2Code.RefusedStream);
    const stream = new Stream(id, headers, this);
    this.streams.set(id, stream);
    if (isInputEnded) stream.onInputEnd();
    if (!stream.isClosed) this.#listener.onStream(stream);
  }

  #onTrailers(id: number, isValid: boolean): void {
    const stream = this.streams.get(id);
    this.#countOverhead();
    if (stream === undefined) {
      const code = id === this.#lastId ? Http2Code.StreamClosed : Http2Code.Protocol;
      check(id <= this.#lastResetId, code, "a stream ID was reused");
    } else if (stream.isInputEnded) stream.close(Http2Code.StreamClosed);
    else if (isValid) stream.onInputEnd();
    else stream.close(Http2Code.Protocol);
  }

  #onWindowUpdate(frame: Frame): void {
    checkLength(frame, 4);
    const sizeBytes = frame.bytes.readInt32BE(frame.start) & INT31_MAX;
    if (frame.streamId === 0) {
      check(sizeBytes > 0, Http2Code.Protocol, "a window update is zero");
      check((this.#windowBytes += sizeBytes) <= INT31_MAX, Http2Code.FlowControl, "a window is too large");
      return;
    }
    const stream = this.#streamOf(frame.streamId);
    stream?.onWindowUpdate(sizeBytes);
    if (stream?.output) this.#waiting.add(stream);
  }

  #onSettings(frame: Frame): void {
    const { flags, bytes, start, end } = frame;
    if ((flags & Flag.Ack) !== 0) return checkLength(frame, 0);
    checkLength(frame, end - start - ((end - start) % SETTING_BYTES));
    for (let at = start; at < end; at += SETTING_BYTES) {
      const [key, value] = [bytes.readUInt16BE(at), bytes.readUInt32BE(at + 2)];
      if (at > start) this.#countOverhead();
      if (key === Setting.HeaderTableSize) this.writer.isTableResized = true;
      else if (key === Setting.EnablePush) check(value <= 1, Http2Code.Protocol, "a setting is invalid");
      else if (key === Setting.MaxFrameSize) {
        const isValid = value >= PAYLOAD_MAX_BYTES && value <= FRAME_SIZE_SETTING_MAX;
        check(isValid, Http2Code.Protocol, "a setting is invalid");
      } else if (key === Setting.InitialWindowSize) {
        check(value <= INT31_MAX, Http2Code.FlowControl, "a window is too large");
        this.#hasWiderWindows ||= value > this.initialWindowBytes;
        this.initialWindowBytes = value;
      }
    }
    this.writer.frame(FrameType.Settings, Flag.Ack, 0, NO_BYTES);
  }

  #onPing(frame: Frame): void {
    checkLength(frame, 8);
    const payload = frame.bytes.subarray(frame.start, frame.end);
    if ((frame.flags & Flag.Ack) === 0) this.writer.replyToPing(payload);
    else if (this.#shutdown === "announced" && payload.equals(SHUTDOWN_PING)) this.#shutdown = "acknowledged";
    else this.#listener.onPingReply(payload);
  }

  /** Returns undefined if the stream has closed. */
  #streamOf(id: number): Stream | undefined {
    check(id % 2 === 1 && id <= this.#lastId, Http2Code.Protocol, "a frame belongs to no stream");
    return this.streams.get(id);
  }

  #countOverhead(): void {
    if (--this.#allowedFrames >= 0) return;
    const { burst, perSecond } = limits.OVERHEAD_FRAMES;
    const nowMs = performance.now();
    this.#allowedFrames += Math.floor(Math.min(burst, ((nowMs - this.#refilledAtMs) * perSecond) / 1_000));
    this.#refilledAtMs = nowMs;
    check(this.#allowedFrames >= 0, Http2Code.EnhanceYourCalm, "too many control frames or empty frames");
  }

  #reset(id: number, code: Http2Code): void {
    this.#lastResetId = Math.max(this.#lastResetId, id);
    this.writer.word(FrameType.RstStream, id, code);
  }

  #goAway(lastId: number, code: Http2Code, reason: string): void {
    const payload = Buffer.alloc(8 + reason.length);
    payload.writeUInt32BE(lastId);
    payload.writeUInt32BE(code, 4);
    payload.write(reason, 8, "latin1");
    this.writer.frame(FrameType.GoAway, 0, 0, payload);
  }
}

function checkLength({ start, end }: Frame, sizeBytes: number): void {
  check(end - start === sizeBytes, Http2Code.FrameSize, "a frame has the wrong length");
}

function checkPriority({ streamId, bytes }: Frame, at: number): void {
  const isValid = streamId !== 0 && (bytes.readInt32BE(at) & INT31_MAX) !== streamId;
  check(isValid, Http2Code.Protocol, "a priority is invalid");
}

/** Returns the position after the padding's length. */
function contentStart({ flags, start }: Frame): number {
  return (flags & Flag.Padded) === 0 ? start : start + 1;
}

/** Returns the position of the padding, and checks that at least `minBytes` precede it. */
function contentEnd(frame: Frame, minBytes: number): number {
  const { flags, bytes, start, end } = frame;
  const contentBytes = end - contentStart(frame) - minBytes;
  check(contentBytes >= 0, Http2Code.FrameSize, "a frame has the wrong length");
  const paddingBytes = (flags & Flag.Padded) === 0 ? 0 : bytes[start]!;
  check(paddingBytes <= contentBytes, Http2Code.Protocol, "a frame's padding is too long");
  return end - paddingBytes;
}
