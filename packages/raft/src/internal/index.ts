/**
 * `@kv/raft/internal`: codec primitives and helpers for kv's own packages, outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { assert } from "../assert.ts";
export { entrySize, readEntry, writeEntry } from "../codec/entry.ts";
export { messageSize, writeMessage } from "../codec/message.ts";
export { compareNodeIds, nodeIdFromBigInt, nodeIdFromHalves, nodeIdToBigInt } from "../codec/node-id.ts";
export { Reader } from "../codec/reader.ts";
export { writeHardState } from "../codec/records.ts";
export { Slab } from "../codec/slab.ts";
export { delimitedSize, uint64Size } from "../codec/varint.ts";
export { Writer } from "../codec/writer.ts";
export { isSnapshotDue } from "../node/snapshot-interval.ts";
export { snapshotForNewCluster } from "../replica/format.ts";
export { readMembership, type StoredMembership } from "../replica/stored-membership.ts";
export { EMPTY_HARD_STATE } from "../types.ts";
