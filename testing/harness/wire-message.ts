// An independent encoder and decoder for raft messages, so that wire-format tests do not rely on the codec
// under test.

/** The values of raftpb.MessageType. */
export const WireType = {
  App: 3n,
  AppResp: 4n,
  Vote: 5n,
  VoteResp: 6n,
  Snap: 7n,
  Heartbeat: 8n,
  HeartbeatResp: 9n,
} as const;

/** The scalar fields of a message. Omitted fields are zero. */
export interface WireFields {
  readonly type: bigint;
  readonly to?: bigint;
  readonly from?: bigint;
  readonly term?: bigint;
  readonly logTerm?: bigint;
  readonly index?: bigint;
  readonly commit?: bigint;
  readonly reject?: boolean;
  readonly rejectHint?: bigint;
}

/** A decoded message, with its original bytes in hex. */
export interface WireMessage extends Required<WireFields> {
  readonly entryCount: number;
  readonly raw: string;
}

/** The empty snapshot that 2.3.8 writes into every message. */
const NO_SNAPSHOT = [0x4a, 0x08, 0x12, 0x06, 0x0a, 0x00, 0x10, 0x00, 0x18, 0x00];

/** Encodes a message without entries exactly as etcd 2.3.8 does. */
export function encodeWireMessage(fields: WireFields): Uint8Array {
  const { type, to = 0n, from = 0n, term = 0n, logTerm = 0n, index = 0n, commit = 0n } = fields;
  const head = [type, to, from, term, logTerm, index];
  return Uint8Array.from([
    ...head.flatMap((value, i) => [(i + 1) * 8, ...varint(value)]),
    8 * 8,
    ...varint(commit),
    ...NO_SNAPSHOT,
    10 * 8,
    fields.reject === true ? 1 : 0,
    11 * 8,
    ...varint(fields.rejectHint ?? 0n),
  ]);
}

/** Splits a protobuf message into field numbers and their varint or byte values, in wire order. */
export function wireFieldsOf(bytes: Uint8Array): readonly (readonly [number, bigint | Uint8Array])[] {
  const fields: [number, bigint | Uint8Array][] = [];
  let at = 0;
  const next = (): bigint => {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = bytes[at++] ?? 0;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
  };
  while (at < bytes.length) {
    const tag = Number(next());
    if (tag % 8 === 0) {
      fields.push([tag >> 3, next()]);
    } else {
      const size = Number(next());
      fields.push([tag >> 3, bytes.subarray(at, (at += size))]);
    }
  }
  return fields;
}

/** Decodes a message. Entries are counted but not decoded. */
export function decodeWireMessage(bytes: Uint8Array): WireMessage {
  const fields = wireFieldsOf(bytes);
  const field = (wanted: number): bigint => {
    const value = fields.find(([number]) => number === wanted)?.[1];
    return typeof value === "bigint" ? value : 0n;
  };
  return {
    type: field(1),
    to: field(2),
    from: field(3),
    term: field(4),
    logTerm: field(5),
    index: field(6),
    commit: field(8),
    reject: field(10) !== 0n,
    rejectHint: field(11),
    entryCount: fields.filter(([number]) => number === 7).length,
    raw: Buffer.from(bytes).toString("hex"),
  };
}

/** Encodes a protobuf varint. */
export function varint(value: bigint): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return [...bytes, Number(rest)];
}
