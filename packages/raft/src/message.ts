// All messages share one class with every field present, which keeps property access monomorphic.

import { EMPTY_SNAPSHOT, NONE, type Entry, type NodeId, type Snapshot } from "./types.ts";

/** Message types, numbered as in etcd. etcd 2.3.8 knows only 0 to 12. */
export const MessageType = {
  Hup: 0,
  Beat: 1,
  Prop: 2,
  App: 3,
  AppResp: 4,
  Vote: 5,
  VoteResp: 6,
  Snap: 7,
  Heartbeat: 8,
  HeartbeatResp: 9,
  Unreachable: 10,
  SnapStatus: 11,
  CheckQuorum: 12,
  TransferLeader: 13,
  TimeoutNow: 14,
  ReadIndex: 15,
  ReadIndexResp: 16,
  PreVote: 17,
  PreVoteResp: 18,
  StorageAppend: 19,
  StorageAppendResp: 20,
  StorageApply: 21,
  StorageApplyResp: 22,
  ForgetLeader: 23,
} as const;
export type MessageType = (typeof MessageType)[keyof typeof MessageType];

/** Shared empty lists, which save an allocation on hot paths. */
export const NO_ENTRIES: readonly Entry[] = Object.freeze([]);
export const NO_MESSAGES: readonly Message[] = Object.freeze([]);

/**
 * A raft message. Fields that its type does not use hold zero values.
 *
 * The core and the codec create messages. Treat a message as immutable once it has been included in a Ready.
 */
export class Message {
  type: MessageType;
  to: NodeId;
  from: NodeId;
  term: number;
  logTerm: number = 0;
  index: number = 0;
  entries: readonly Entry[] = NO_ENTRIES;
  commit: number = 0;
  snapshot: Snapshot = EMPTY_SNAPSHOT;
  reject: boolean = false;
  rejectHint: number = 0;
  /** Null if absent. etcd 2.x does not have this field. */
  context: Uint8Array | null = null;
  /** Used only by local storage messages. */
  vote: NodeId = NONE;
  /** The messages to deliver once the write is durable. Used only by local storage messages. */
  responses: readonly Message[] = NO_MESSAGES;

  constructor(type: MessageType, to: NodeId = NONE, from: NodeId = NONE, term: number = 0) {
    this.type = type;
    this.to = to;
    this.from = from;
    this.term = term;
  }
}

/** Indexed by type: messages that only the node itself or its storage workers produce. */
const IS_LOCAL: readonly boolean[] = flags([
  MessageType.Hup,
  MessageType.Beat,
  MessageType.Unreachable,
  MessageType.SnapStatus,
  MessageType.CheckQuorum,
  MessageType.StorageAppend,
  MessageType.StorageAppendResp,
  MessageType.StorageApply,
  MessageType.StorageApplyResp,
]);

/** Indexed by type: responses, which are accepted only from members. */
const IS_RESPONSE: readonly boolean[] = flags([
  MessageType.AppResp,
  MessageType.VoteResp,
  MessageType.HeartbeatResp,
  MessageType.ReadIndexResp,
  MessageType.PreVoteResp,
]);

/** Indexed by type: messages that may omit the term, because they are local or forwarded to the leader. */
const IS_TERMLESS: readonly boolean[] = flags([
  MessageType.Hup,
  MessageType.Beat,
  MessageType.Prop,
  MessageType.Unreachable,
  MessageType.SnapStatus,
  MessageType.CheckQuorum,
  MessageType.TransferLeader,
  MessageType.ReadIndex,
  MessageType.StorageApplyResp,
  MessageType.ForgetLeader,
]);

/** Returns whether only the node itself or its storage workers produce this message type. */
export function isLocal(type: MessageType): boolean {
  return IS_LOCAL[type] === true;
}

/** Returns whether this type is a response, which is accepted only from members. */
export function isResponse(type: MessageType): boolean {
  return IS_RESPONSE[type] === true;
}

/** Returns whether this type may omit the term. For all other types, term 0 is an ordinary stale term. */
export function isTermless(type: MessageType): boolean {
  return IS_TERMLESS[type] === true;
}

/**
 * Returns whether etcd 2.x knows this message type. Never send it any other type: if the term is higher, it
 * treats the sender as the new leader.
 */
export function isKnownToEtcd2(type: MessageType): boolean {
  return type <= MessageType.CheckQuorum;
}

/** Builds a lookup table indexed by message type. Types are numbered from 0 in declaration order. */
function flags(types: readonly MessageType[]): readonly boolean[] {
  return Object.values(MessageType).map((type) => types.includes(type));
}

/** Returns the type as a plain number, because a peer may send types that this version does not know. */
export function kindOf(message: Message): number {
  return message.type;
}
