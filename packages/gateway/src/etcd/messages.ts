// Encodes and decodes the v3 API messages that a gateway uses. Field numbers come from etcd's rpc.proto,
// kv.proto and auth.proto. Range compares and nested transactions need etcd 3.3.

import type { SplitTxn } from "./split-txn.ts";
import { Reader, Writer } from "@kv/server/internal/v3";

/** The responding member's revision and term. */
export interface ResponseHeader {
  readonly revision: number;
  readonly raftTerm: number;
}

/** A stored key. `lease` is 0n if it has none. The buffers are views into the response. */
export interface KeyValue {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
}

/** The keys in [`key`, `end`), or the single key if `end` is null. */
export interface KeyRange {
  readonly key: Uint8Array;
  readonly end: Uint8Array | null;
}

/** A range read. Revision 0 means the current revision, and limit 0 means no limit. */
export interface RangeRequest extends KeyRange {
  readonly revision?: number;
  readonly limit?: number;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
}

/** The keys to watch. `fragment` makes etcd split large responses, which is slow if they have many events. */
export interface WatchRange extends KeyRange {
  /** @internal */
  readonly fragment?: boolean;
}

/** A transaction condition on every key in a range. A missing key has revision 0. */
export type Compare = RevisionCompare | ValueCompare;

interface RevisionCompare extends KeyRange {
  readonly target: "create" | "mod";
  readonly result: "=" | ">" | "<";
  readonly revision: number;
}

interface ValueCompare extends KeyRange {
  readonly target: "value";
  readonly value: Uint8Array;
}

/** A put, or a delete if `value` is null. */
export type Change =
  | { readonly key: Uint8Array; readonly value: Uint8Array; readonly lease: bigint }
  | { readonly key: Uint8Array; readonly end: Uint8Array | null; readonly value: null };

/** A transaction that applies `changes` if all `compares` hold. */
export interface TxnRequest {
  readonly compares: readonly Compare[];
  readonly changes: readonly Change[];
}

export interface RangeResponse {
  readonly header: ResponseHeader;
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly count: number;
}

export interface TxnResponse {
  readonly header: ResponseHeader;
  readonly succeeded: boolean;
}

/** A watch event. For a delete, only `key` and `modRevision` are meaningful. */
export interface WatchEvent {
  readonly isDelete: boolean;
  readonly kv: KeyValue;
}

export interface WatchResponse {
  readonly header: ResponseHeader;
  readonly created: boolean;
  readonly canceled: boolean;
  /** Nonzero if the watch was canceled because its start revision is below this compaction revision. */
  readonly compactRevision: number;
  readonly cancelReason: string;
  /** More fragments of this response follow. A revision may continue in the next fragment. */
  readonly fragment: boolean;
  readonly events: readonly WatchEvent[];
}

/** Identifies the responding member. `clusterId` is 0n if the server does not report one. */
export interface MemberIdentity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** Increases with each write and survives a restore. An empty cluster has revision 1. */
  readonly revision: number;
  readonly hasLeader: boolean;
}

export const NO_IDENTITY: MemberIdentity = { clusterId: 0n, memberId: 0n, revision: 0, hasLeader: false };

/** A lease's remaining TTL in seconds, or -1 if the lease does not exist. */
export interface LeaseResponse {
  readonly header: ResponseHeader;
  readonly ttl: number;
  /** The TTL of the grant. Only LeaseTimeToLive reports it. @internal */
  readonly grantedTtl?: number;
}

const COMPARE_RESULTS = { "=": 0, ">": 1, "<": 2 } as const;
const COMPARE_TARGETS = { create: 1, mod: 2, value: 3 } as const;
const COMPARE_REVISION_FIELDS = { create: 5, mod: 6 } as const;
const COMPARE_VALUE = 7;
const COMPARE_RANGE_END = 64;
const PUT_IGNORE_VALUE = 5;

export function encodeRange(request: RangeRequest): Buffer {
  const writer = new Writer();
  writeRange(writer, request);
  return writer.frame();
}

/**
 * Encodes a transaction. One without changes includes a linearizable read, because etcd would otherwise
 * evaluate the compares against the member's possibly stale state.
 */
export function encodeTxn({ compares, changes }: TxnRequest): Buffer {
  const writer = new Writer();
  for (const compare of compares) writer.message(1, (inner) => writeCompare(inner, compare));
  for (const change of changes) writer.message(2, (inner) => writeChange(inner, change));
  const [first] = compares;
  if (changes.length === 0 && first !== undefined) {
    const read = { key: first.key, end: null, countOnly: true };
    for (const field of [2, 3])
      writer.message(field, (inner) => inner.message(1, (range) => writeRange(range, read)));
  }
  return writer.frame();
}

/**
 * Encodes a split transaction. If a guard's compares fail, it updates a key that does not exist, so etcd rejects the
 * request with "key not found". A range at a future revision would not be safe: members that do not respond to the
 * client may skip ranges, and would then apply the changes.
 */
export function encodeSplitTxn({ guards, groups, last }: SplitTxn, missingPrefix: Uint8Array): Buffer {
  const writer = new Writer();
  const nest = (write: () => void): void => void writer.message(2, () => writer.message(4, write));
  const writeChanges = (changes: readonly Change[]): void => {
    for (const change of changes) writer.message(2, () => writeChange(writer, change));
  };
  for (const [position, compares] of guards.entries())
    nest(() => {
      for (const compare of compares) writer.message(1, () => writeCompare(writer, compare));
      // etcd rejects two puts of the same key.
      const key = Buffer.concat([missingPrefix, Buffer.from(String(position))]);
      writer.message(3, () => writer.message(2, () => writer.bytes(1, key).flag(PUT_IGNORE_VALUE, true)));
    });
  for (const changes of groups) nest(() => writeChanges(changes));
  writeChanges(last);
  return writer.frame();
}

/** Encodes a watch of a range, with `progress_notify` set. */
export function encodeWatch(range: WatchRange, startRevision: number): Buffer {
  const writer = new Writer();
  writer.message(1, (create) =>
    writeKeys(create, range)
      .number(3, startRevision)
      .flag(4, true)
      .flag(8, range.fragment === true),
  );
  return writer.frame();
}

export function encodeLeaseGrant(id: bigint, ttlSeconds: number): Buffer {
  return new Writer().number(1, ttlSeconds).number(2, id).frame();
}

/** Encodes a LeaseKeepAlive, LeaseRevoke or LeaseTimeToLive request. */
export function encodeLeaseId(id: bigint): Buffer {
  return new Writer().number(1, id).frame();
}

export function encodeAuthenticate(name: string, password: string): Buffer {
  return new Writer().bytes(1, Buffer.from(name)).bytes(2, Buffer.from(password)).frame();
}

export function decodeRange(message: Buffer): RangeResponse {
  const reader = new Reader(message);
  let header = NO_HEADER;
  const kvs: KeyValue[] = [];
  let more = false;
  let count = 0;
  while (reader.next()) {
    if (reader.field === 1) header = readHeader(reader.message());
    else if (reader.field === 2) kvs.push(readKeyValue(reader.message()));
    else if (reader.field === 3) more = reader.number() !== 0;
    else if (reader.field === 4) count = reader.number();
    else reader.skip();
  }
  return { header, kvs, more, count };
}

export function decodeTxn(message: Buffer): TxnResponse {
  const reader = new Reader(message);
  let header = NO_HEADER;
  let succeeded = false;
  while (reader.next()) {
    if (reader.field === 1) header = readHeader(reader.message());
    else if (reader.field === 2) succeeded = reader.number() !== 0;
    else reader.skip();
  }
  return { header, succeeded };
}

export function decodeWatch(message: Buffer): WatchResponse {
  const reader = new Reader(message);
  let header = NO_HEADER;
  let created = false;
  let canceled = false;
  let compactRevision = 0;
  let cancelReason = "";
  let fragment = false;
  const events: WatchEvent[] = [];
  while (reader.next()) {
    if (reader.field === 1) header = readHeader(reader.message());
    else if (reader.field === 3) created = reader.number() !== 0;
    else if (reader.field === 4) canceled = reader.number() !== 0;
    else if (reader.field === 5) compactRevision = reader.number();
    else if (reader.field === 6) cancelReason = reader.text();
    else if (reader.field === 7) fragment = reader.number() !== 0;
    else if (reader.field === 11) events.push(readEvent(reader.message()));
    else reader.skip();
  }
  return { header, created, canceled, compactRevision, cancelReason, fragment, events };
}

/** Decodes a LeaseKeepAlive or LeaseTimeToLive response. They share these field numbers. */
export function decodeLease(message: Buffer): LeaseResponse {
  const reader = new Reader(message);
  let header = NO_HEADER;
  let [ttl, grantedTtl] = [0, 0];
  while (reader.next()) {
    if (reader.field === 1) header = readHeader(reader.message());
    else if (reader.field === 3) ttl = Number(BigInt.asIntN(64, reader.long()));
    else if (reader.field === 4) grantedTtl = reader.number();
    else reader.skip();
  }
  return { header, ttl, grantedTtl };
}

export function decodeAuthenticate(message: Buffer): string {
  const reader = new Reader(message);
  let token = "";
  while (reader.next()) {
    if (reader.field === 2) token = reader.text();
    else reader.skip();
  }
  return token;
}

/** Decodes the header that every response starts with. */
export function decodeIdentity(message: Buffer): Omit<MemberIdentity, "hasLeader"> {
  const reader = new Reader(message);
  while (reader.next()) {
    if (reader.field === 1) return readIdentity(reader.message());
    reader.skip();
  }
  return NO_IDENTITY;
}

function readIdentity(header: Reader): Omit<MemberIdentity, "hasLeader"> {
  let { clusterId, memberId, revision } = NO_IDENTITY;
  while (header.next()) {
    if (header.field === 1) clusterId = header.long();
    else if (header.field === 2) memberId = header.long();
    else if (header.field === 3) revision = header.number();
    else header.skip();
  }
  return { clusterId, memberId, revision };
}

const NO_HEADER: ResponseHeader = { revision: 0, raftTerm: 0 };

/** Writes `key` and `range_end`, which are fields 1 and 2 of range, delete and watch requests. */
function writeKeys(writer: Writer, { key, end }: KeyRange): Writer {
  writer.bytes(1, key);
  return end === null ? writer : writer.bytes(2, end);
}

function writeRange(writer: Writer, request: RangeRequest): void {
  writeKeys(writer, request);
  writer.number(3, request.limit ?? 0).number(4, request.revision ?? 0);
  writer.flag(8, request.keysOnly === true);
  writer.flag(9, request.countOnly === true);
}

function writeCompare(writer: Writer, compare: Compare): void {
  writer.number(2, COMPARE_TARGETS[compare.target]).bytes(3, compare.key);
  if (compare.target === "value") writer.bytes(COMPARE_VALUE, compare.value);
  else {
    writer.number(1, COMPARE_RESULTS[compare.result]);
    writer.oneofNumber(COMPARE_REVISION_FIELDS[compare.target], compare.revision);
  }
  if (compare.end !== null) writer.bytes(COMPARE_RANGE_END, compare.end);
}

function writeChange(writer: Writer, change: Change): void {
  if (change.value === null) writer.message(3, (remove) => writeKeys(remove, change));
  else writer.message(2, (put) => put.bytes(1, change.key).bytes(2, change.value).number(3, change.lease));
}

function readHeader(reader: Reader): ResponseHeader {
  let [revision, raftTerm] = [0, 0];
  while (reader.next()) {
    if (reader.field === 3) revision = reader.number();
    else if (reader.field === 4) raftTerm = reader.number();
    else reader.skip();
  }
  return { revision, raftTerm };
}

const NO_BYTES = Buffer.alloc(0);

function readKeyValue(reader: Reader): KeyValue {
  let [key, value]: [Buffer, Buffer] = [NO_BYTES, NO_BYTES];
  let [createRevision, modRevision] = [0, 0];
  let lease = 0n;
  while (reader.next()) {
    if (reader.field === 1) key = reader.bytes();
    else if (reader.field === 2) createRevision = reader.number();
    else if (reader.field === 3) modRevision = reader.number();
    else if (reader.field === 5) value = reader.bytes();
    else if (reader.field === 6) lease = reader.long();
    else reader.skip();
  }
  return { key, value, createRevision, modRevision, lease };
}

function readEvent(reader: Reader): WatchEvent {
  let isDelete = false;
  let kv: KeyValue | null = null;
  while (reader.next()) {
    if (reader.field === 1) isDelete = reader.number() !== 0;
    else if (reader.field === 2) kv = readKeyValue(reader.message());
    else reader.skip();
  }
  return { isDelete, kv: kv ?? readKeyValue(new Reader(NO_BYTES)) };
}
