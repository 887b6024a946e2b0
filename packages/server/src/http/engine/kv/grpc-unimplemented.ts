// What a client of etcd's v3 API hears. It speaks gRPC, and takes an answer of HTTP/1.1 for a server that is down: it asks
// again until its time is up, and etcdctl does so unless ETCDCTL_API=2 is set. So it is told in its own protocol, of which
// this needs five kinds of frames (RFC 9113 section 6) and one answer to everything.

import type { Duplex } from "node:stream";

/** How a connection of HTTP/2 begins. */
const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

const REASON = "there is only etcd's v2 API here: for etcdctl set ETCDCTL_API=2";
const UNIMPLEMENTED = "12";

const HEAD_BYTES = 9;
/** A client may not send longer frames unless it was told so. */
const PAYLOAD_MAX_BYTES = 16_384;

const HEADERS = 1;
const SETTINGS = 4;
const PING = 6;

const SETTING_BYTES = 6;
const ENABLE_PUSH = 2;

const ACK = 0x1;
const END_STREAM_AND_HEADERS = 0x5;

const NOTHING = Buffer.alloc(0);

/** `:status: 200`, which is 8 in HPACK's own table, and three fields that are written out (RFC 7541 section 6). */
const ANSWER = Buffer.concat([
  Buffer.from([0x88]),
  field("content-type", "application/grpc"),
  field("grpc-status", UNIMPLEMENTED),
  field("grpc-message", REASON),
]);

/**
 * Whether a connection begins as those of etcd's clients do: with settings that do not mention pushes. Others do, among
 * them a gateway that looks for etcd 3. It would take the answer for etcd's, and not go on to its next endpoint.
 *
 * @returns null when more has to come first.
 */
export function isV3Client(bytes: Buffer): boolean | null {
  if (!bytes.subarray(0, PREFACE.length).equals(PREFACE)) return false;
  const settings = bytes.subarray(PREFACE.length);
  if (settings.length < HEAD_BYTES) return null;
  const end = HEAD_BYTES + settings.readUIntBE(0, 3);
  if (settings.readUInt8(3) !== SETTINGS || end > HEAD_BYTES + PAYLOAD_MAX_BYTES) return false;
  if (settings.length < end) return null;
  for (let at = HEAD_BYTES; at + SETTING_BYTES <= end; at += SETTING_BYTES)
    if (settings.readUInt16BE(at) === ENABLE_PUSH) return false;
  return true;
}

/** Refuses every call on one connection. */
export class V3Refusal {
  readonly #socket: Duplex;
  #rest: Buffer = NOTHING;

  /** `bytes`: how the connection began, as `isV3Client` has seen it. */
  constructor(socket: Duplex, bytes: Buffer) {
    this.#socket = socket;
    this.#write(SETTINGS, 0, 0, NOTHING);
    this.read(bytes.subarray(PREFACE.length));
  }

  /** Takes what follows, in any portions. Who sends no frames, or does not read the answers, is cut off. */
  read(chunk: Buffer): void {
    let bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    while (bytes.length >= HEAD_BYTES) {
      const end = HEAD_BYTES + bytes.readUIntBE(0, 3);
      if (end > HEAD_BYTES + PAYLOAD_MAX_BYTES || this.#socket.writableNeedDrain) {
        this.#socket.destroy();
        return;
      }
      if (bytes.length < end) break;
      this.#answer(bytes.subarray(0, end));
      bytes = bytes.subarray(end);
    }
    this.#rest = bytes;
  }

  #answer(frame: Buffer): void {
    const type = frame.readUInt8(3);
    const isAck = (frame.readUInt8(4) & ACK) !== 0;
    if (type === HEADERS) this.#write(HEADERS, END_STREAM_AND_HEADERS, frame.readUInt32BE(5), ANSWER);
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

/** Name and value are shorter than 127 bytes, so that each length is one byte. */
function field(name: string, value: string): Buffer {
  return Buffer.concat([
    Buffer.from([0, name.length]),
    Buffer.from(name),
    Buffer.from([value.length]),
    Buffer.from(value),
  ]);
}
