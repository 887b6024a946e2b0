// Tells apart clusters that were created with the same settings, and therefore have the same cluster and member IDs.
// Requests and stream responses carry the sender's log ID. Members with different ones exchange no messages.

import type { NodeId } from "@kv/raft";
import { CAPABILITY_HEADER, protocolOf } from "./capabilities.ts";
import type { RaftReceiver } from "./receiver.ts";

/** The header, in lower case. etcd, older releases and a member that does not know its log ID omit it. */
export const LOG_ID_HEADER = "x-kv-log-id";

export const LOG_ID_MISMATCH = "log ID mismatch";

type Header = string | readonly string[] | undefined;

/** Returns the header for a request or a response, if this member has a log ID. */
export function logIdHeader(receiver: RaftReceiver): Record<string, string> {
  const logId = receiver.logId?.() ?? null;
  return logId === null ? {} : { [LOG_ID_HEADER]: logId };
}

/** Reports whether a peer's header names another log than this member's. */
export function isOtherLog(receiver: RaftReceiver, logId: Header): boolean {
  return logId !== undefined && logId !== (receiver.logId?.() ?? logId);
}

/** Passes the result of a handshake to the receiver. */
export function reportHandshake(receiver: RaftReceiver, id: NodeId, header: (name: string) => Header): void {
  const logId = header(LOG_ID_HEADER);
  if (protocolOf(header(CAPABILITY_HEADER)) !== "kv") receiver.handshake?.(id, "etcd");
  else if (isOtherLog(receiver, logId)) receiver.handshake?.(id, "different");
  else receiver.handshake?.(id, logId === receiver.logId?.() ? "same" : "unknown");
}
