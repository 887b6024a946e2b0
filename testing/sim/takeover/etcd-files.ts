// Applies the entries of the etcd model, and encodes a member's WAL and database.

import { ConfChangeType, EntryType, NONE, type Entry, type NodeId } from "@kv/raft";
import { encodeConfChange, parseNodeId } from "@kv/raft/codec";
import { ETCD_LEASE, revisionBytes, uint64Bytes } from "../../../packages/server/src/backend/records.ts";
import { attributesPath } from "../../../packages/server/src/cluster/cluster.ts";
import {
  attributesJson,
  encodeMemberContext,
  newMember,
} from "../../../packages/server/src/cluster/member.ts";
import { encodeRequest } from "../../../packages/server/src/entries/v2/request-codec.ts";
import { newRequest } from "../../../packages/server/src/entries/v2/request.ts";
import {
  DELETE_RANGE_REQUEST,
  KEY_VALUE,
  PUT_REQUEST,
} from "../../../packages/server/src/entries/v3/key-messages.ts";
import { encodeFrame } from "../../../packages/server/src/entries/v3/protobuf.ts";
import type { Schema } from "../../../packages/server/src/entries/v3/schema.ts";
import { FRAME_HEADER_BYTES } from "../../../packages/server/src/entries/v3/wire.ts";
import { fileOf, type Buckets } from "../../../packages/server/test/support/etcd-snapshot.ts";
import { ETCD_REQUEST } from "../../../packages/server/src/start/takeover/etcd-entries.ts";
import { Encoder } from "../../../packages/wal/src/encoder.ts";
import { BEGINNING, encodeMetadata } from "../../../packages/wal/src/record.ts";
import type { EtcdMember, ModelEntry } from "./etcd-cluster.ts";

export const CLUSTER_ID: NodeId = parseNodeId("c1");

const LEASE_TTL = 3_600;

/** etcd's data after some entries. */
export class EtcdState {
  revision = 1;
  /** The raft index of the last entry that has changed a v3 key, which is what etcd 3.4 stores. */
  changedAt = 0;
  readonly keys = new Map<
    string,
    { value: string; createRevision: number; modRevision: number; version: number }
  >();
  readonly v2 = new Map<string, string>();
  readonly leases: string[] = [];
  readonly records: Buckets["key"] = [];

  constructor(entries: readonly ModelEntry[]) {
    for (const [at, entry] of entries.entries()) {
      if (entry.kind === "v2") this.v2.set(entry.key, String(entry.number));
      if (entry.kind === "grant") this.leases.push(leaseOf(entry.number));
      if (entry.kind !== "put" && !(entry.kind === "delete" && this.keys.delete(entry.key))) continue;
      this.changedAt = at + 1;
      const [{ key }, modRevision] = [entry, ++this.revision];
      const name = revisionBytes(modRevision, 0);
      if (entry.kind === "delete") {
        this.records.push([Buffer.concat([name, Buffer.from("t")]), encode(KEY_VALUE, { key })]);
        continue;
      }
      const { createRevision = modRevision, version = 0 } = this.keys.get(key) ?? {};
      const kv = { value: String(entry.number), createRevision, modRevision, version: version + 1 };
      this.keys.set(key, kv);
      this.records.push([name, encode(KEY_VALUE, { key, ...kv })]);
    }
  }
}

export function databaseOf({ log, applied }: Pick<EtcdMember, "log" | "applied">, isEtcd34: boolean): Buffer {
  const { records, leases, changedAt } = new EtcdState(log.slice(0, applied));
  return fileOf({
    key: records,
    lease: leases.map((id) => [Buffer.from(id, "hex"), encode(ETCD_LEASE, { id, ttl: LEASE_TTL })]),
    meta: [[Buffer.from("consistent_index"), uint64Bytes(isEtcd34 ? changedAt : applied)]],
  });
}

export function walOf({ id, log, term, commit }: EtcdMember): Buffer {
  const encoder = new Encoder(0);
  encoder.putCrc();
  encoder.putMetadata(encodeMetadata({ nodeId: id, clusterId: CLUSTER_ID }));
  encoder.putSnapshotPosition(BEGINNING);
  for (const [at, entry] of log.entries()) {
    const type = entry.kind === "add" || entry.kind === "remove" ? EntryType.ConfChange : EntryType.Normal;
    encoder.putEntry({ index: at + 1, term: entry.term, type, data: dataOf(entry) });
  }
  encoder.putState({ term, vote: NONE, commit });
  return Buffer.from(encoder.take());
}

function dataOf(entry: ModelEntry): Entry["data"] {
  if (entry.kind === "add") {
    const { id, isLearner, machine } = entry.member;
    const member = newMember(id, [machine.peerUrl], machine.name);
    const context = encodeMemberContext(member, isLearner ? { autoPromote: false } : null);
    const type = isLearner ? ConfChangeType.AddLearner : ConfChangeType.AddNode;
    return encodeConfChange({ id: NONE, type, nodeId: id, context });
  }
  if (entry.kind === "remove")
    return encodeConfChange({
      id: NONE,
      type: ConfChangeType.RemoveNode,
      nodeId: entry.member.id,
      context: null,
    });
  if (entry.kind === "publish") {
    const { id, machine } = entry.member;
    const val = attributesJson(machine.name, [`http://${machine.address}:2379`]);
    return encodeRequest({ ...newRequest("PUT", attributesPath(id)), val });
  }
  if (entry.kind === "noop") return null;
  if (entry.kind === "v2")
    return encodeRequest({ ...newRequest("PUT", `/1${entry.key}`), val: String(entry.number) });
  if (entry.kind === "grant")
    return encode(ETCD_REQUEST, { grant: { ttl: LEASE_TTL, id: leaseOf(entry.number) } });
  if (entry.kind === "put")
    return encode(ETCD_REQUEST, {
      put: { ...PUT_REQUEST.empty(), key: entry.key, value: String(entry.number) },
    });
  const key = entry.kind === "delete" ? entry.key : "missing";
  return encode(ETCD_REQUEST, { deleteRange: { ...DELETE_RANGE_REQUEST.empty(), key } });
}

function leaseOf(number: number): string {
  return number.toString(16).padStart(16, "0");
}

function encode<T extends object>(schema: Schema<T>, value: Partial<T>): Buffer {
  return Buffer.from(encodeFrame(schema, value).subarray(FRAME_HEADER_BYTES));
}
