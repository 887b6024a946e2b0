// The encoding of a replica's entries and snapshots. It is stored on disk, so every later version must read it.
// packages/replica/guide/data-directory.md describes it.

import { Slab } from "../codec/slab.ts";
import { PrefetchedChunks } from "../node/snapshot-chunks.ts";
import type { NodeId } from "../types.ts";
import { crc32 } from "./checksum.ts";
import { ChunkReader, concat, NEWLINE } from "./chunk-reader.ts";
import type { MemberRecord, ReplicaMember } from "./interfaces.ts";
import { parseJson, utf8 } from "./json.ts";
import { Membership } from "./membership.ts";
import type { Outcome } from "./outcome.ts";
import { Sessions, type AppliedRequest, type CommandId, type Retention } from "./sessions.ts";

/** The newest format. A raft log has format 1 until its first release entry, and 2 until its format entry. */
export const FORMAT = 3;
/** The first byte of a binary command's entry. All other entries start with "[". */
const BINARY = 0;
/** The third byte of a JSON command's entry, "c". */
const COMMAND_INITIAL = 0x63;
/** The size of a snapshot chunk, which takes about a millisecond to encode. */
const CHUNK_LENGTH = 128 * 1024;

const NO_BYTES = new Uint8Array(0);
const encoder = new TextEncoder();
const slab = new Slab();

/** The content of a normal entry. A stored session can have further fields, which have no effect. */
export type ReplicaEntry<Command> =
  | readonly [kind: "session", nodeId: NodeId, epoch: number, nonce: number, address: string, format?: number]
  | readonly [kind: "format", format: number, timeMs: number]
  | readonly [kind: "release", count: number]
  | CommandEntry<Command>;

/** A command. It has a time if it was sent in format 3. */
export type CommandEntry<Command> =
  | readonly [...CommandHead, command: Command]
  | readonly [...CommandHead, timeMs: number, command: Command];

type CommandHead = [
  kind: "command",
  nodeId: NodeId,
  epoch: number,
  sequence: number,
  firstPending: number,
  requestId: string | null,
];

interface SnapshotHeader {
  readonly version: number;
  readonly members: readonly ReplicaMember[];
  readonly removed: readonly NodeId[];
  readonly sessions: readonly (readonly [
    nodeId: NodeId,
    epoch: number,
    nonce: number,
    firstPending: number,
    format?: number,
  ])[];
  readonly timeMs?: number;
  readonly retention?: Retention;
  readonly firstNonce?: number | undefined;
}

type SnapshotRecord =
  | readonly [kind: "outcome", nodeId: NodeId, sequence: number, outcome: Outcome]
  | readonly [kind: "request", requestId: string, outcome: Outcome, checksum?: number];

/** The replicated state apart from the application's. */
export interface Tables {
  readonly membership: Membership;
  readonly sessions: Sessions;
}

/** Encodes the entry that opens a session and announces the newest format that the process supports. */
export function encodeSession({ nodeId, address }: MemberRecord, epoch: number, nonce: number): Uint8Array {
  return utf8(JSON.stringify(["session", nodeId, epoch, nonce, address, FORMAT]));
}

/** Encodes the entry that switches to the newest format. */
export function encodeFormat(timeMs: number): Uint8Array {
  return utf8(`["format",${FORMAT},${timeMs}]`);
}

/** Recognizes a command's entry without parsing it. */
export function isCommandEntry(data: Uint8Array): boolean {
  return data[0] === BINARY || data[2] === COMMAND_INITIAL;
}

/** Encodes the entry for `Sessions.release`. */
export function encodeRelease(count: number): Uint8Array {
  return utf8(`["release",${count}]`);
}

/** Encodes a command that is JSON text or bytes. It follows the first newline. `timeMs` is null before format 3. */
export function encodeCommand(
  { nodeId, epoch, sequence, firstPending, requestId }: CommandId,
  payload: string | Uint8Array,
  timeMs: number | null,
): Uint8Array {
  const time = timeMs === null ? "" : `,${timeMs}`;
  const head = `["command","${nodeId}",${epoch},${sequence},${firstPending},${JSON.stringify(requestId)}${time}`;
  return typeof payload === "string"
    ? joined(`${head},\n${payload}]`, NO_BYTES)
    : joined(`\0${head}]\n`, payload);
}

/** Returns `text` in UTF-8, followed by `bytes`. Hot path: ASCII text needs no buffer of its own. */
function joined(text: string, bytes: Uint8Array): Uint8Array {
  const data = slab.cut(text.length + bytes.length);
  const { read, written } = encoder.encodeInto(text, data);
  if (read < text.length || written > text.length) return concat([utf8(text), bytes]);
  data.set(bytes, written);
  return data;
}

/** Returns the checksum of the command in an entry of format 3. It is the same for a retry on any member. */
export function commandChecksum(data: Uint8Array): number {
  return crc32(data.subarray(data.indexOf(NEWLINE)), data[0]);
}

/** Decodes an entry. It copies a binary command, so that the state machine may keep or modify it. */
export function decodeEntry<Command>(data: Uint8Array): ReplicaEntry<Command> {
  if (data[0] !== BINARY) return parseJson(data);
  const end = data.indexOf(NEWLINE);
  const entry = parseJson<ReplicaEntry<Command> & unknown[]>(data.subarray(1, end));
  entry.push(new Uint8Array(data.subarray(end + 1)));
  return entry;
}

/** Encodes a snapshot in chunks. It captures the tables and `state` before it yields the first chunk. */
export async function* encodeSnapshot(
  { membership, sessions }: Tables,
  state: Uint8Array | AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const open = [...sessions.byMember];
  const header: SnapshotHeader = {
    version: sessions.format,
    ...(sessions.retention === null ? {} : { retention: sessions.retention }),
    ...(sessions.format < 3 ? {} : { timeMs: sessions.timeMs }),
    members: membership.members,
    removed: [...membership.removed],
    sessions: open.map(([nodeId, { epoch, nonce, firstPending, format }]) =>
      format === 1 ? [nodeId, epoch, nonce, firstPending] : [nodeId, epoch, nonce, firstPending, format],
    ),
    firstNonce: sessions.firstNonce ?? undefined,
  };
  const outcomes = open.flatMap(([nodeId, session]) =>
    Array.from(session.outcomes, ([sequence, outcome]): SnapshotRecord => [
      "outcome",
      nodeId,
      sequence,
      outcome,
    ]),
  );
  const [requestIds, requests] = [[...sessions.requests.keys()], [...sessions.requests.values()]];
  const chunks = Symbol.asyncIterator in state ? new PrefetchedChunks(state) : state;
  try {
    let text = `${JSON.stringify(header)}\n`;
    for (let i = -outcomes.length; i < requestIds.length; i++) {
      text += `${JSON.stringify(i < 0 ? outcomes.at(i) : requestRecord(requestIds[i]!, requests[i]!))}\n`;
      if (text.length < CHUNK_LENGTH) continue;
      yield utf8(text);
      text = "";
    }
    yield utf8(`${text}\n`);
    yield* chunks instanceof PrefetchedChunks ? chunks : [chunks];
  } finally {
    if (chunks instanceof PrefetchedChunks) await chunks.end();
  }
}

/** Decodes a snapshot into the tables and a view of the application's state. @throws if its version is unknown. */
export function decodeSnapshot(data: Uint8Array): Tables & { readonly state: Uint8Array } {
  let position = 0;
  const nextLine = (): Uint8Array => {
    const start = position;
    position = data.indexOf(NEWLINE, start) + 1;
    if (position === 0) throw new Error("the snapshot was not written by a replica");
    return data.subarray(start, position - 1);
  };
  const tables = decodeHeader(nextLine());
  for (let line = nextLine(); line.length > 0; line = nextLine()) addRecord(tables, line);
  return { ...tables, state: data.subarray(position) };
}

/** Like `decodeSnapshot`, for a stream. It leaves `reader` at the application's state. */
export async function readTables(reader: ChunkReader): Promise<Tables> {
  const tables = decodeHeader(await reader.line());
  for (let line = await reader.line(); line.length > 0; line = await reader.line()) addRecord(tables, line);
  return tables;
}

/** Decodes a snapshot's first line into tables without outcomes. */
export function decodeHeader(line: Uint8Array): Tables {
  const header = parseHeader(line);
  const sessions = new Sessions();
  sessions.format = header.version;
  sessions.timeMs = header.timeMs ?? 0;
  sessions.retention = header.retention ?? null;
  sessions.firstNonce = header.firstNonce ?? null;
  for (const [nodeId, epoch, nonce, firstPending, format = 1] of header.sessions) {
    sessions.byMember.set(nodeId, { epoch, nonce, firstPending, format, outcomes: new Map() });
  }
  return { membership: new Membership(header.members, header.removed), sessions };
}

/**
 * Converts the data of a replica's snapshot for a new cluster whose only member is `founder`, which needs an unused
 * node ID. The state and the request IDs are kept. The producer must not reuse its chunks.
 */
export async function* snapshotForNewCluster(
  data: AsyncIterable<Uint8Array>,
  founder: MemberRecord,
): AsyncIterable<Uint8Array> {
  const reader = new ChunkReader(data);
  try {
    const members = [{ ...founder, isLearner: false }];
    const header: SnapshotHeader = {
      ...parseHeader(await reader.line()),
      members,
      removed: [],
      sessions: [],
    };
    yield utf8(`${JSON.stringify(header)}\n`);
    yield* reader;
  } finally {
    await reader.close();
  }
}

function parseHeader(line: Uint8Array): SnapshotHeader {
  const header = parseJson<SnapshotHeader>(line);
  if (header.version >= 1 && header.version <= FORMAT) return header;
  throw new Error(`snapshot format ${header.version} needs a newer @kv/raft`);
}

function requestRecord(requestId: string, { outcome, checksum }: AppliedRequest): SnapshotRecord {
  return checksum === null ? ["request", requestId, outcome] : ["request", requestId, outcome, checksum];
}

function addRecord({ sessions }: Tables, line: Uint8Array): void {
  const record = parseJson<SnapshotRecord>(line);
  if (record[0] === "request") sessions.remember(record[1], record[2], record[3]);
  else sessions.byMember.get(record[1])?.outcomes.set(record[2], record[3]);
}
