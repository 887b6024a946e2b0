/**
 * Encoders and decoders for etcd's raft wire format (raftpb).
 *
 * @module @kv/raft/codec
 */

// Node IDs
export { parseNodeId } from "./node-id.ts";

// Records
export { decodeEntry, encodeEntry } from "./entry.ts";
export { decodeHardState, decodeSnapshot, encodeHardState, encodeSnapshot } from "./records.ts";
export { decodeMessage, encodeMessage } from "./message.ts";
export { decodeConfChange, decodeConfChangeV2, encodeConfChange, encodeConfChangeV2 } from "./conf-change.ts";
