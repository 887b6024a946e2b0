// Protobuf codec for TXN entries: etcd's `Request` with an ID, the method, the time and field 100. The format is in
// docs/internals/disk-format.md. Hot path.

import { Buffer } from "node:buffer";
import { RaftError } from "@kv/raft";
import { Reader, Slab, Writer } from "@kv/raft/internal";
import type { TxnCheck, TxnWrite } from "@kv/store";
import { readText } from "../v2/request-codec.ts";
import { KEY_TTL_MAX, newTxnRequest, type LeaseOp, type TxnRequest } from "./txn-request.ts";

const TIME_FIELD = 15;
const TXN_FIELD = 100;

/** An operation's wire value is its position plus one. */
const OPS = ["set", "append", "delete", "grant", "renew", "revoke"] as const;

/** Field 2 with the text "TXN". */
const METHOD = Uint8Array.of(0x12, 3, 0x54, 0x58, 0x4e);

/** The tag of field 5, a fixed64, followed by space for the lease ID. */
const leaseField = Buffer.from([0x29, 0, 0, 0, 0, 0, 0, 0, 0]);

/** Scratch space. It is replaced after a larger entry than this, so that it does not stay large. */
const SCRATCH_BYTES = 64 * 1024;
let [txn, item] = [new Writer(), new Writer()];
const slab = new Slab();

/** Encodes a request. Lease IDs must be 16 hex digits. */
export function encodeTxnRequest(request: TxnRequest): Uint8Array {
  txn.reset();
  item.reset();
  for (const check of request.checks) putItem(1, writeCheck, check);
  for (const leaseOp of request.leaseOps) putItem(2, writeWrite, leaseOp);
  for (const write of request.writes) putItem(2, writeWrite, write);
  item.uint64Halves(1, request.idHigh, request.idLow);
  item.raw(METHOD);
  item.int64(TIME_FIELD, request.time);
  item.message(TXN_FIELD, txn.length);
  const bytes = slab.cut(item.length + txn.length);
  bytes.set(item.view());
  bytes.set(txn.view(), item.length);
  if (bytes.length > SCRATCH_BYTES) [txn, item] = [new Writer(), new Writer()];
  return bytes;
}

function putItem<T>(field: number, write: (out: Writer, value: T) => void, value: T): void {
  write(item, value);
  txn.bytes(field, item.view());
  item.reset();
}

/**
 * Decodes a TXN entry. Returns null for any other entry.
 *
 * @throws {RaftError} `E_CODEC` if the entry is malformed or has an unknown operation.
 */
export function decodeTxnRequest(bytes: Uint8Array): TxnRequest | null {
  if (!isTxnEntry(bytes)) return null;
  const parts = { checks: [] as TxnCheck[], writes: [] as TxnWrite[], leaseOps: [] as LeaseOp[] };
  const request = newTxnRequest(parts);
  const reader = new Reader(bytes);
  const view = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  while (reader.next()) {
    if (reader.field === 1) {
      request.idHigh = reader.uint64High();
      request.idLow = reader.low;
    } else if (reader.field === TIME_FIELD) request.time = reader.int64();
    else if (reader.field === TXN_FIELD) readTxn(reader, view, parts);
    else reader.skip();
  }
  return request;
}

/** Reports whether an entry is a TXN entry, without decoding it. */
export function isTxnEntry(bytes: Uint8Array): boolean {
  return hasMethod(bytes, METHOD);
}

/** Reports whether the ID of an entry is followed by `method`, an encoded field. */
export function hasMethod(bytes: Uint8Array, method: Uint8Array): boolean {
  if (bytes[0] !== 0x08) return false;
  let at = 1;
  while ((bytes[at++] ?? 0) >= 0x80);
  for (let i = 0; i < method.length; i++) if (bytes[at + i] !== method[i]) return false;
  return true;
}

function writeCheck(out: Writer, { path, exists, value, modifiedIndex, createdIndex }: TxnCheck): void {
  out.string(1, path);
  if (exists !== null) out.bool(2, exists);
  if (value !== null) out.string(3, value);
  if (modifiedIndex !== null) out.uint64(4, modifiedIndex);
  if (createdIndex !== null) out.uint64(5, createdIndex);
}

function writeWrite(out: Writer, write: TxnWrite | LeaseOp): void {
  out.uint64(1, OPS.indexOf(write.op) + 1);
  if ("path" in write) {
    out.string(2, write.path);
    if (write.value !== "") out.string(3, write.value);
  }
  if (write.ttl !== 0) out.uint64(4, write.ttl);
  if (write.lease !== null) {
    leaseField.writeBigUInt64LE(BigInt(`0x${write.lease}`), 1);
    out.raw(leaseField);
  }
  if ("path" in write && write.recursive) out.bool(6, true);
  if (write.owner !== null) out.string(7, write.owner);
}

function readTxn(
  reader: Reader,
  view: Buffer,
  parts: { checks: TxnCheck[]; writes: TxnWrite[]; leaseOps: LeaseOp[] },
): void {
  const outer = reader.open();
  while (reader.next()) {
    if (reader.field === 1) parts.checks.push(readCheck(reader, view));
    else if (reader.field !== 2) reader.skip();
    else {
      const write = readWrite(reader, view);
      if ("path" in write) parts.writes.push(write);
      else parts.leaseOps.push(write);
    }
  }
  reader.close(outer);
}

function readCheck(reader: Reader, view: Buffer): TxnCheck {
  const check: { -readonly [K in keyof TxnCheck]: TxnCheck[K] } = {
    path: "",
    exists: null,
    value: null,
    modifiedIndex: null,
    createdIndex: null,
  };
  const outer = reader.open();
  while (reader.next()) {
    if (reader.field === 1) check.path = readText(reader, view);
    else if (reader.field === 2) check.exists = reader.bool();
    else if (reader.field === 3) check.value = readText(reader, view);
    else if (reader.field === 4) check.modifiedIndex = Number(reader.uint64OrBigint());
    else if (reader.field === 5) check.createdIndex = Number(reader.uint64OrBigint());
    else reader.skip();
  }
  reader.close(outer);
  return check;
}

function readWrite(reader: Reader, view: Buffer): TxnWrite | LeaseOp {
  let op: (typeof OPS)[number] | undefined;
  let path = "";
  let value = "";
  let ttl = 0;
  let recursive = false;
  let lease: string | null = null;
  let owner: string | null = null;
  const outer = reader.open();
  while (reader.next()) {
    if (reader.field === 1) op = OPS[Number(reader.uint64OrBigint()) - 1];
    else if (reader.field === 2) path = readText(reader, view);
    else if (reader.field === 3) value = readText(reader, view);
    else if (reader.field === 4) ttl = Math.min(Number(reader.uint64OrBigint()), KEY_TTL_MAX);
    else if (reader.field === 5) lease = readLeaseId(reader, view);
    else if (reader.field === 6) recursive = reader.bool();
    else if (reader.field === 7) owner = readText(reader, view);
    else reader.skip();
  }
  reader.close(outer);
  if (op === "set" || op === "append" || op === "delete")
    return { op, path, value, ttl, lease, owner, recursive };
  if (op === undefined || lease === null) throw new RaftError("E_CODEC", "invalid operation in a TXN entry");
  return { op, lease, ttl, owner };
}

function readLeaseId(reader: Reader, view: Buffer): string {
  const start = reader.position;
  reader.skip();
  if (reader.position - start !== 8) throw new RaftError("E_CODEC", "a lease ID is not a fixed64");
  return view.readBigUInt64LE(start).toString(16).padStart(16, "0");
}
