// Recognizes the start of an HTTP/2 connection, and declares what the kv engine hands such a connection to. The
// transport is an option, so that programs without gRPC do not load it.

import type { Socket } from "node:net";
import type { Activity } from "../connection-evictor.ts";
import { FrameType, HEAD_BYTES, PAYLOAD_MAX_BYTES } from "../http2/protocol/frames.ts";
import type { ConnectionContext } from "./kv-connection.ts";

/** The HTTP/2 connection preface. */
export const PREFACE: Buffer = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

/** A client that waits for the server's SETTINGS sends less than this meanwhile. */
const WAITING_INPUT_MAX_BYTES = 1_024;

/** Serves the HTTP/2 connections of a listener. */
export interface Http2Transport {
  /**
   * If set, the server sends no SETTINGS frame until this resolves. A gRPC client waits for that frame, and uses its
   * other endpoints meanwhile. A client that sends a request without waiting, such as a probe, is served immediately.
   */
  readonly ready?: Promise<void> | undefined;
  /** Whether to serve a client whose first frame has these settings. */
  accepts(settings: Buffer): boolean;
  /** Whether a TLS client that also offers HTTP/1.1 gets HTTP/2. Default: false. */
  readonly isPreferred?: (() => boolean) | undefined;
  /** Whether the handler may open a connection for each request, which the stream budget then counts. Default: false. */
  readonly isForwarding?: boolean;
  open(socket: Socket, context: ConnectionContext): Http2Server;
}

/** The server side of one HTTP/2 connection. */
export interface Http2Server {
  readonly activity: Activity;
  readonly isNew: boolean;
  /** Consumes the input after the preface. It may pause the socket. */
  read(chunk: Buffer): void;
  /** Asks the client to start no more calls. Resolves once those that it has started have a response. */
  drain(): Promise<void>;
  /** Refuses new calls, ends streaming responses, and closes the connection after its last stream. */
  close(): void;
}

/** Returns the payload of a client's first SETTINGS frame, false if `bytes` is not HTTP/2, or null if it is incomplete. */
export function initialSettings(bytes: Buffer): Buffer | false | null {
  if (!PREFACE.subarray(0, bytes.length).equals(bytes.subarray(0, PREFACE.length))) return false;
  const frame = bytes.subarray(PREFACE.length);
  if (frame.length < HEAD_BYTES) return null;
  const end = HEAD_BYTES + frame.readUIntBE(0, 3);
  if (frame.readUInt8(3) !== FrameType.Settings || end > HEAD_BYTES + PAYLOAD_MAX_BYTES) return false;
  return frame.length < end ? null : frame.subarray(HEAD_BYTES, end);
}

/** Reports whether a client has sent no request after its preface. */
export function awaitsSettings(bytes: Buffer): boolean {
  if (bytes.length > WAITING_INPUT_MAX_BYTES) return false;
  for (let at = PREFACE.length; at + HEAD_BYTES <= bytes.length; at += HEAD_BYTES + bytes.readUIntBE(at, 3))
    if (bytes.readUInt8(at + 3) === FrameType.Headers) return false;
  return true;
}
