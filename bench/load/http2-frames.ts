// The subset of HTTP/2 framing and HPACK that grpc-client.ts needs.

/** Frame types. */
export const TYPE = {
  data: 0,
  headers: 1,
  reset: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
} as const;
/** Frame flags. Their meaning depends on the frame type. */
export const FLAG = { none: 0, ack: 1, endStream: 1, endHeaders: 4 } as const;
/** The first bytes that a client sends. */
export const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const HEADER_BYTES = 9;
const HPACK = { literal: 0x40, indexed: 0x80, staticEntries: 61 };

/** A received frame. */
export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  readonly payload: Buffer;
}

/** Encodes a frame whose payload has at most 16 KiB. */
export function encodeFrame(
  type: number,
  flags: number,
  streamId: number,
  payload: Buffer = Buffer.alloc(0),
): Buffer {
  const frame = Buffer.allocUnsafe(HEADER_BYTES + payload.length);
  frame.writeUIntBE(payload.length, 0, 3);
  frame[3] = type;
  frame[4] = flags;
  frame.writeUInt32BE(streamId, 5);
  frame.set(payload, HEADER_BYTES);
  return frame;
}

/** Returns a function that accepts received chunks and calls `onFrame` for each complete frame. */
export function frameDecoder(onFrame: (frame: Frame) => void): (chunk: Buffer) => void {
  let bytes: Buffer = Buffer.alloc(0);
  return (chunk) => {
    bytes = bytes.length === 0 ? chunk : Buffer.concat([bytes, chunk]);
    while (bytes.length >= HEADER_BYTES) {
      const end = HEADER_BYTES + bytes.readUIntBE(0, 3);
      if (end > bytes.length) return;
      const payload = bytes.subarray(HEADER_BYTES, end);
      onFrame({
        type: bytes.readUInt8(3),
        flags: bytes.readUInt8(4),
        streamId: bytes.readUInt32BE(5),
        payload,
      });
      bytes = bytes.subarray(end);
    }
  };
}

/**
 * Encodes ASCII headers whose names and values are shorter than 127 bytes. `first` adds them to the server's
 * dynamic table, and `repeat` refers to those entries until other headers are added.
 */
export function encodeHeaders(headers: Readonly<Record<string, string>>): { first: Buffer; repeat: Buffer } {
  const entries = Object.entries(headers);
  return {
    first: Buffer.from(
      entries.flatMap(([name, value]) => [HPACK.literal, ...stringOf(name), ...stringOf(value)]),
    ),
    repeat: Buffer.from(entries.map((_, n) => HPACK.indexed | (HPACK.staticEntries + entries.length - n))),
  };
}

function stringOf(text: string): readonly number[] {
  return [text.length, ...Buffer.from(text)];
}
