// Responds to etcd v3 clients with the gRPC status UNIMPLEMENTED, on a listener without an HTTP/2 transport. A gRPC
// client treats an HTTP/1.1 response as an unavailable server and retries until it times out. This file implements
// just enough of HTTP/2 (RFC 9113 section 6) to send one fixed response to every call.

import type { Duplex } from "node:stream";
import { HEAD_BYTES, HEADERS, PAYLOAD_MAX_BYTES, PREFACE, SETTINGS } from "./http2-preface.ts";

const REASON = "there is only etcd's v2 API here: for etcdctl set ETCDCTL_API=2";
const UNIMPLEMENTED = "12";

const PING = 6;

const SETTING_BYTES = 6;
const ENABLE_PUSH = 2;

const ACK = 0x1;
const END_STREAM_AND_HEADERS = 0x5;

const NOTHING = Buffer.alloc(0);

/** `:status: 200` (index 8 in the HPACK static table) and three literal fields (RFC 7541 section 6). */
const RESPONSE = Buffer.concat([
  Buffer.from([0x88]),
  field("content-type", "application/grpc"),
  field("grpc-status", UNIMPLEMENTED),
  field("grpc-message", REASON),
]);

/**
 * Reports whether a connection starts like an etcd v3 client, whose SETTINGS frame omits ENABLE_PUSH. Other
 * clients send that setting, including a gateway that probes for etcd 3. The gateway would mistake our
 * response for etcd's and not try its next endpoint.
 */
export function isV3Client(settings: Buffer): boolean {
  for (let at = 0; at + SETTING_BYTES <= settings.length; at += SETTING_BYTES)
    if (settings.readUInt16BE(at) === ENABLE_PUSH) return false;
  return true;
}

/** Rejects every gRPC call on one connection. */
export class GrpcUnimplemented {
  readonly #socket: Duplex;
  #rest: Buffer = NOTHING;

  /** `bytes` is the input so far, which starts with the preface. */
  constructor(socket: Duplex, bytes: Buffer) {
    this.#socket = socket;
    this.#write(SETTINGS, 0, 0, NOTHING);
    this.read(bytes.subarray(PREFACE.length));
  }

  /**
   * Consumes more input. Disconnects a client that sends an oversized frame or does not read the responses.
   */
  read(chunk: Buffer): void {
    let bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    while (bytes.length >= HEAD_BYTES) {
      const end = HEAD_BYTES + bytes.readUIntBE(0, 3);
      if (end > HEAD_BYTES + PAYLOAD_MAX_BYTES || this.#socket.writableNeedDrain) {
        this.#socket.destroy();
        return;
      }
      if (bytes.length < end) break;
      this.#respond(bytes.subarray(0, end));
      bytes = bytes.subarray(end);
    }
    this.#rest = bytes;
  }

  #respond(frame: Buffer): void {
    const type = frame.readUInt8(3);
    const isAck = (frame.readUInt8(4) & ACK) !== 0;
    if (type === HEADERS) this.#write(HEADERS, END_STREAM_AND_HEADERS, frame.readUInt32BE(5), RESPONSE);
    else if (type === SETTINGS && !isAck) this.#write(SETTINGS, ACK, 0, NOTHING);
    else if (type === PING && !isAck) this.#write(PING, ACK, 0, frame.subarray(HEAD_BYTES));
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
