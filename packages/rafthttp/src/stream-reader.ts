// The receiving end of a stream. It dials the peer, decodes frames until the stream closes or times out, and
// redials indefinitely.

import type { NodeId } from "@kv/raft";
import { IdleTimeout } from "@kv/shared/idle-timeout";
import type { Dispatcher } from "undici";
import {
  CAPABILITY_HEADER,
  isReleaseTooOld,
  protocolOf,
  RELEASE_TOO_OLD,
  type Capabilities,
} from "./capabilities.ts";
import type { TransportContext } from "./context.ts";
import { PROCESS_HEADER } from "./duplicate-member.ts";
import { TransportError } from "./errors.ts";
import { isClosedByPeer, type PeerStreams } from "./peer-streams.ts";
import { isLinkHeartbeat, type FrameDecoder, type StreamKind } from "./frames.ts";
import { MessageDecoder } from "./frames-message.ts";
import { MsgappV2Decoder } from "./frames-msgappv2.ts";
import type { WarningLimiter } from "./log.ts";
import { isOtherLog, LOG_ID_HEADER, LOG_ID_MISMATCH, logIdHeader, reportHandshake } from "./log-id.ts";
import type { PeerStatus } from "./peer-status.ts";
import { deliver } from "./receiver.ts";
import type { UrlPicker } from "./url-picker.ts";

/** The read timeout of a stream: three link heartbeat intervals. */
export const STREAM_READ_TIMEOUT_MS: number = 5_000;
/** The delay before redialling a stream. */
export const REDIAL_MS: number = 100;
/** The delay if the peer closed an open stream. It is short because fast failover waits for this dial. */
export const QUICK_REDIAL_MS: number = 20;
/** The maximum size of an error response body. */
const ERROR_BODY_LIMIT_BYTES = 4096;

/** The peer that a reader dials. */
export interface StreamSource {
  readonly id: NodeId;
  readonly picker: UrlPicker;
  readonly status: PeerStatus;
  readonly warnings: WarningLimiter;
  readonly capabilities: Capabilities;
  readonly streams: PeerStreams;
  /** Called when the peer reports that it is not receiving our message stream. */
  readonly onStreamLost: () => void;
  /** Receives the peer's process ID when a stream opens, or "" if the response has none. */
  readonly onProcess: (process: string) => void;
}

/** Keeps one stream from one peer open from `dial` until `stop`, with at most one request in flight. */
export class StreamReader {
  readonly #context: TransportContext;
  readonly #source: StreamSource;
  readonly #kind: StreamKind;
  #call: StreamCall | null = null;
  #cancelRedial: () => void = () => {};
  #isStopped = false;
  #lastError: Error | null = null;

  constructor(context: TransportContext, source: StreamSource, kind: StreamKind) {
    this.#context = context;
    this.#source = source;
    this.#kind = kind;
  }

  /** Whether the peer has accepted the current request. */
  get isOpen(): boolean {
    return this.#call?.isOpen ?? false;
  }

  /** Whether the peer rejected the latest request because it does not know this member. */
  get isUnknownToPeer(): boolean {
    return !this.isOpen && this.#lastError instanceof NotKnownYetError;
  }

  /** Closes the stream, which is then dialled again with the current headers. */
  reconnect(): void {
    this.#call?.abort(new TransportError("E_CLOSED", "the feature level was raised"));
  }

  /** Closes the stream and stops redialling. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelRedial();
    this.#call?.abort(new TransportError("E_CLOSED", "the peer was stopped"));
  }

  /** Opens the stream, and calls itself again whenever the stream closes. */
  dial(): void {
    const { dispatcher, headers, id } = this.#context;
    const origin = this.#source.picker.pick();
    const decoder = this.#kind === "msgapp" ? new MsgappV2Decoder(this.#source.id, id) : new MessageDecoder();
    const call = new StreamCall(this.#context, this.#source, decoder, (error, redialMs) =>
      this.#ended(origin, error, redialMs),
    );
    this.#call = call;
    dispatcher.dispatch(
      {
        origin,
        path: `/raft/stream/${this.#kind}/${id}`,
        method: "GET",
        headers: { ...headers, ...logIdHeader(this.#context.receiver), "x-raft-to": this.#source.id },
        headersTimeout: 0, // StreamCall enforces the read timeout
        bodyTimeout: 0,
      },
      call,
    );
  }

  #ended(origin: string, error: Error, redialMs: number): void {
    this.#call = null;
    this.#lastError = error;
    if (this.#isStopped) return;
    const { picker, status, warnings, id } = this.#source;
    picker.reportFailure(origin);
    // A peer that does not know us yet is still up, and the POSTs to it determine its status. Deactivating it
    // here would flip the status many times a second while it receives a snapshot.
    if (!(error instanceof NotKnownYetError)) status.deactivate(error.message);
    warnings.warn("stream is down", {
      code: "peer-stream-down",
      peer: id,
      stream: this.#kind,
      url: origin,
      reason: error.message,
    });
    if (error instanceof RemovedError) {
      this.stop();
      this.#context.receiver.removedByCluster();
      return;
    }
    this.#cancelRedial = this.#context.clock.after(redialMs, () => this.dial());
  }
}

class RemovedError extends TransportError {}

/** The peer is joining or catching up, and has not yet applied the conf change that added this member. */
class NotKnownYetError extends TransportError {}

// One stream request, from the dial until the single call of `onEnded`.
class StreamCall implements Dispatcher.DispatchHandler {
  readonly #context: TransportContext;
  readonly #source: StreamSource;
  readonly #decoder: FrameDecoder;
  readonly #onEnded: (error: Error, redialMs: number) => void;
  #controller: Dispatcher.DispatchController | null = null;
  #abortedBy: Error | null = null;
  #isEnded = false;
  #statusCode = 0;
  /** Whether the response carries our cluster ID. */
  #isOfCluster = false;
  #logId: string | string[] | undefined;
  readonly #errorBody: Uint8Array[] = [];
  #errorBodyBytes = 0;
  readonly #readTimeout: IdleTimeout;

  constructor(
    context: TransportContext,
    source: StreamSource,
    decoder: FrameDecoder,
    onEnded: (error: Error, redialMs: number) => void,
  ) {
    this.#context = context;
    this.#source = source;
    this.#decoder = decoder;
    this.#onEnded = onEnded;
    this.#readTimeout = new IdleTimeout(context.clock, STREAM_READ_TIMEOUT_MS, () => {
      this.abort(new TransportError("E_TIMEOUT", `stream read timed out after ${STREAM_READ_TIMEOUT_MS} ms`));
    });
  }

  get isOpen(): boolean {
    return this.#statusCode === 200;
  }

  /** Aborts the request once it has started. A connection attempt in progress runs until its own timeout. */
  abort(error: Error): void {
    this.#readTimeout.end();
    this.#abortedBy ??= error;
    this.#controller?.abort(this.#abortedBy);
  }

  onRequestStart(controller: Dispatcher.DispatchController): void {
    this.#controller = controller;
    if (this.#abortedBy !== null) controller.abort(this.#abortedBy);
  }

  onResponseStart(
    _controller: Dispatcher.DispatchController,
    statusCode: number,
    headers: Readonly<Record<string, string | string[] | undefined>>,
  ): void {
    if (statusCode === 200 && isReleaseTooOld(headers[CAPABILITY_HEADER]))
      return this.abort(new TransportError("E_STATUS", RELEASE_TOO_OLD));
    this.#readTimeout.touch();
    this.#statusCode = statusCode;
    if (statusCode === 200) {
      this.#source.status.activate();
      this.#source.streams.opened(this);
    }
    // A response without our cluster ID comes from a proxy or another server, and says nothing about the
    // peer.
    this.#isOfCluster = headers["x-etcd-cluster-id"] === this.#context.clusterId;
    if (!this.#isOfCluster || this.#abortedBy !== null) return;
    const dialect = protocolOf(headers[CAPABILITY_HEADER]);
    if (statusCode === 200) this.#source.capabilities.opened(this, dialect);
    else this.#source.capabilities.observe(dialect);
    if (statusCode === 200) this.#source.onProcess(String(headers[PROCESS_HEADER] ?? ""));
    this.#logId = headers[LOG_ID_HEADER];
    if (this.#abortIfOtherLog() || statusCode === 200)
      reportHandshake(this.#context.receiver, this.#source.id, (name) => headers[name]);
  }

  /** This member may learn its log ID while the stream is open. */
  #abortIfOtherLog(): boolean {
    const isOther = isOtherLog(this.#context.receiver, this.#logId);
    if (isOther) this.abort(new TransportError("E_STATUS", LOG_ID_MISMATCH));
    return isOther;
  }

  onResponseData(_controller: Dispatcher.DispatchController, chunk: Uint8Array): void {
    if (this.#abortedBy !== null || this.#abortIfOtherLog()) return;
    this.#readTimeout.touch();
    if (this.#statusCode !== 200) {
      this.#errorBodyBytes += chunk.length;
      if (this.#errorBodyBytes <= ERROR_BODY_LIMIT_BYTES) this.#errorBody.push(chunk);
      else this.abort(this.#statusError());
      return;
    }
    this.#source.status.activate(); // receiving data overrides earlier failures
    try {
      this.#deliverAll(chunk);
    } catch (error) {
      // A malformed frame or a throwing receiver closes only this stream.
      this.abort(error instanceof Error ? error : new TransportError("E_FRAME", String(error)));
    }
  }

  onResponseEnd(): void {
    this.#end(
      this.#statusCode === 200
        ? new TransportError("E_CLOSED", "the peer ended the stream")
        : this.#statusError(),
      true,
    );
  }

  onResponseError(_controller: Dispatcher.DispatchController, error: Error): void {
    this.#end(this.#abortedBy ?? error, this.#abortedBy === null && isClosedByPeer(error));
  }

  #deliverAll(chunk: Uint8Array): void {
    const decoder = this.#decoder;
    decoder.push(chunk);
    for (let message = decoder.next(); message !== null; message = decoder.next()) {
      if (isLinkHeartbeat(message)) {
        if (message.reject) this.#source.onStreamLost();
        continue;
      }
      const dropReason = deliver(this.#context, message, decoder.frameSizeBytes);
      if (dropReason !== null)
        this.#source.warnings.warn("dropped message from peer", {
          code: "peer-message-dropped",
          peer: this.#source.id,
          reason: dropReason,
        });
    }
  }

  #statusError(): TransportError {
    const text = Buffer.concat(this.#errorBody).toString().trim();
    const message = `stream rejected with ${this.#statusCode}: ${text}`;
    if (this.#isOfCluster && this.#statusCode === 410) return new RemovedError("E_STATUS", message);
    if (this.#isOfCluster && this.#statusCode === 404) return new NotKnownYetError("E_STATUS", message);
    return new TransportError("E_STATUS", message);
  }

  #end(error: Error, isByPeer: boolean): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#readTimeout.end();
    if (this.isOpen) this.#source.streams.closed(this, isByPeer);
    else if (isByPeer && !this.#isOfCluster) this.#source.streams.dialRefused();
    this.#source.capabilities.closed(this);
    this.#onEnded(error, this.isOpen && isByPeer ? QUICK_REDIAL_MS : REDIAL_MS);
  }
}
