// Responds to etcd v3 clients with the gRPC status UNIMPLEMENTED, on a listener without an HTTP/2 transport. A gRPC
// client treats an HTTP/1.1 response as an unavailable server and retries until it times out. This file sends one
// fixed response to every call. It needs neither a session nor HPACK's tables, which such a program does not load.

import type { Duplex } from "node:stream";
import { FrameReader, type Frame } from "../http2/protocol/frame-reader.ts";
import { ConnectionError, Flag, FrameType, HEAD_BYTES, NO_BYTES } from "../http2/protocol/frames.ts";
import { PREFACE } from "./http2-preface.ts";

const REASON = "there is only etcd's v2 API here: for etcdctl set ETCDCTL_API=2";
const UNIMPLEMENTED = "12";

/** `:status: 200` (index 8 in the HPACK static table) and three literal fields (RFC 7541 section 6). */
const RESPONSE = Buffer.concat([
  Buffer.from([0x88]),
  field("content-type", "application/grpc"),
  field("grpc-status", UNIMPLEMENTED),
  field("grpc-message", REASON),
]);

/** Rejects every gRPC call on one connection. */
export class GrpcUnimplemented {
  readonly #socket: Duplex;
  readonly #reader = new FrameReader();

  /** `bytes` is the input so far, which starts with the preface. */
  constructor(socket: Duplex, bytes: Buffer) {
    this.#socket = socket;
    this.#write(FrameType.Settings, 0, 0, NO_BYTES);
    this.read(bytes.subarray(PREFACE.length));
  }

  /** Consumes more input. Disconnects a client that sends an oversized frame or does not read the responses. */
  read(chunk: Buffer): void {
    this.#reader.append(chunk);
    try {
      for (let frame = this.#reader.next(); frame !== null; frame = this.#reader.next()) {
        if (this.#socket.writableNeedDrain) {
          this.#socket.destroy();
          return;
        }
        this.#respond(frame);
      }
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.#socket.destroy();
    }
  }

  #respond({ type, flags, streamId, bytes, start, end }: Frame): void {
    const isAck = (flags & Flag.Ack) !== 0;
    if (type === FrameType.Headers) this.#write(type, Flag.EndStream | Flag.EndHeaders, streamId, RESPONSE);
    else if (type === FrameType.Settings && !isAck) this.#write(type, Flag.Ack, 0, NO_BYTES);
    else if (type === FrameType.Ping && !isAck) this.#write(type, Flag.Ack, 0, bytes.subarray(start, end));
  }

  #write(type: number, flags: number, stream: number, payload: Uint8Array): void {
    const head = Buffer.alloc(HEAD_BYTES);
    head.writeUIntBE(payload.length, 0, 3);
    head.writeUInt8(type, 3);
    head.writeUInt8(flags, 4);
    head.writeUInt32BE(stream, 5);
    this.#socket.write(Buffer.concat([head, payload]));
  }
}

/**
 * Encodes a literal header field. Name and value must be under 127 bytes, so that each length fits in one
 * byte.
 */
function field(name: string, value: string): Buffer {
  return Buffer.concat([
    Buffer.from([0, name.length]),
    Buffer.from(name),
    Buffer.from([value.length]),
    Buffer.from(value),
  ]);
}
