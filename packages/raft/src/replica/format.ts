// The encoding of a replica's entries and snapshots. It is stored on disk, so every later version must read it.
// packages/replica/guide/data-directory.md describes it.

import { PrefetchedChunks } from "../node/snapshot-chunks.ts";
import type { NodeId } from "../types.ts";
import type { ReplicaMember } from "./interfaces.ts";
import { parseJson, utf8 } from "./json.ts";
import { Membership } from "./membership.ts";
import type { Outcome } from "./outcome.ts";
import { Sessions, type CommandId } from "./sessions.ts";

const VERSION = 1;
const NEWLINE = 0x0a;
/** The size of a snapshot chunk, which takes about a millisecond to encode. */
const CHUNK_LENGTH = 128 * 1024;

/** The content of a normal entry. */
export type ReplicaEntry<Command> =
  | readonly [kind: "session", nodeId: NodeId, epoch: number, nonce: number, address: string]
  | readonly [
      kind: "command",
      nodeId: NodeId,
      epoch: number,
      sequence: number,
      floor: number,
      requestId: string | null,
      command: Command,
    ];

interface SnapshotHeader {
  readonly version: number;
  readonly members: readonly ReplicaMember[];
  readonly removed: readonly NodeId[];
  readonly sessions: readonly (readonly [nodeId: NodeId, epoch: number, nonce: number, floor: number])[];
}

type SnapshotRecord =
  | readonly [kind: "outcome", nodeId: NodeId, sequence: number, outcome: Outcome]
  | readonly [kind: "request", requestId: string, outcome: Outcome];

/** The replicated state apart from the application's. */
export interface Tables {
  readonly membership: Membership;
  readonly sessions: Sessions;
}

/** Encodes the entry that opens a session. */
export function encodeSession(nodeId: NodeId, epoch: number, nonce: number, address: string): Uint8Array {
  return utf8(JSON.stringify(["session", nodeId, epoch, nonce, address]));
}

/** Encodes a command that is already JSON text. Hot path. */
export function encodeCommand(
  { nodeId, epoch, sequence, floor, requestId }: CommandId,
  json: string,
): Uint8Array {
  return utf8(`["command","${nodeId}",${epoch},${sequence},${floor},${JSON.stringify(requestId)},${json}]`);
}

/** Encodes a snapshot in chunks. It captures the tables and `state` before it yields the first chunk. */
export async function* encodeSnapshot(
  { membership, sessions }: Tables,
  state: Uint8Array | AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const open = [...sessions.byMember];
  const header: SnapshotHeader = {
    version: VERSION,
    members: membership.members,
    removed: [...membership.removed],
    sessions: open.map(([nodeId, { epoch, nonce, floor }]) => [nodeId, epoch, nonce, floor]),
  };
  const outcomes = open.flatMap(([nodeId, session]) =>
    Array.from(session.outcomes, ([sequence, outcome]): SnapshotRecord => [
      "outcome",
      nodeId,
      sequence,
      outcome,
    ]),
  );
  const [requestIds, results] = [[...sessions.requests.keys()], [...sessions.requests.values()]];
  const chunks = Symbol.asyncIterator in state ? new PrefetchedChunks(state) : state;
  try {
    let text = `${JSON.stringify(header)}\n`;
    for (let i = -outcomes.length; i < requestIds.length; i++) {
      text += `${JSON.stringify(i < 0 ? outcomes.at(i) : ["request", requestIds[i], results[i]])}\n`;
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
  const header = parseJson<SnapshotHeader>(nextLine());
  if (header.version !== VERSION) throw new Error(`snapshot format ${header.version} needs a newer @kv/raft`);
  const sessions = new Sessions();
  for (const [nodeId, epoch, nonce, floor] of header.sessions) {
    sessions.byMember.set(nodeId, { epoch, nonce, floor, outcomes: new Map() });
  }
  for (let line = nextLine(); line.length > 0; line = nextLine()) {
    const record = parseJson<SnapshotRecord>(line);
    if (record[0] === "request") sessions.remember(record[1], record[2]);
    else sessions.byMember.get(record[1])?.outcomes.set(record[2], record[3]);
  }
  return {
    membership: new Membership(header.members, header.removed),
    sessions,
    state: data.subarray(position),
  };
}
