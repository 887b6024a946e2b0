// The messages of etcd's KV service. Field numbers are those of etcd 3.5's rpc.proto and kv.proto.

import {
  CompareResult,
  CompareTarget,
  SortOrder,
  SortTarget,
  type Compare,
  type DeleteRangeRequest,
  type DeleteRangeResponse,
  type FlatTxn,
  type FlatTxnResponse,
  type KeyValue,
  type PutRequest,
  type PutResponse,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type ResponseOp,
} from "@kv/store/internal";
import { FIELD_WEIGHT, leaseNumberOf, message, REPEATED, type Schema } from "./schema.ts";
import type { Writer } from "./wire.ts";

/** Within a transaction's response, a header has only the revision. */
export interface ResponseHeader {
  readonly clusterId?: bigint;
  readonly memberId?: bigint;
  readonly revision: number;
  readonly raftTerm?: number;
}

const RESPONSE_HEADER: Schema<ResponseHeader> = message(
  { clusterId: [1, "unsigned"], memberId: [2, "unsigned"], revision: [3, "int"], raftTerm: [4, "int"] },
  { write: writeHeader, weigh: () => 4 * FIELD_WEIGHT },
);

/** Encodes the fields of a header. */
export function writeHeader(writer: Writer, header: Partial<ResponseHeader>): void {
  const { clusterId = 0n, memberId = 0n, revision = 0, raftTerm = 0 } = header;
  writer.number(1, clusterId).number(2, memberId).number(3, revision).number(4, raftTerm);
}

export const KEY_VALUE: Schema<KeyValue> = message(
  {
    key: [1, "bytes"],
    createRevision: [2, "int"],
    modRevision: [3, "int"],
    version: [4, "int"],
    value: [5, "value"],
    lease: [6, "lease"],
  },
  {
    write(writer, { key = "", createRevision = 0, modRevision = 0, version = 0, value = "", lease = null }) {
      if (key !== "") writer.byteString(1, key);
      writer.number(2, createRevision).number(3, modRevision).number(4, version);
      if (value !== "") writer.value(5, value);
      if (lease !== null) writer.oneofNumber(6, leaseNumberOf(lease));
    },
    weigh: ({ key = "", value = "" }) => 5 * FIELD_WEIGHT + key.length + value.length,
  },
);

const KEY_RANGE = { key: [1, "bytes"], rangeEnd: [2, "bytes"] } as const;

export interface WithHeader {
  readonly header: ResponseHeader;
}

/** The first field of every response. */
export const HEADER: { readonly header: readonly [1, () => Schema] } = { header: [1, () => RESPONSE_HEADER] };
export const HEADER_ONLY: Schema<WithHeader> = message(HEADER);

export const RANGE_REQUEST: Schema<RangeRequest> = message(
  {
    ...KEY_RANGE,
    limit: [3, "int"],
    revision: [4, "int"],
    sortOrder: [5, Object.keys(SortOrder)],
    sortTarget: [6, Object.keys(SortTarget)],
    serializable: [7, "bool"],
    keysOnly: [8, "bool"],
    countOnly: [9, "bool"],
    minModRevision: [10, "int"],
    maxModRevision: [11, "int"],
    minCreateRevision: [12, "int"],
    maxCreateRevision: [13, "int"],
  },
  {
    empty: () => ({
      key: "",
      rangeEnd: "",
      limit: 0,
      revision: 0,
      sortOrder: 0,
      sortTarget: 0,
      serializable: false,
      keysOnly: false,
      countOnly: false,
      minModRevision: 0,
      maxModRevision: 0,
      minCreateRevision: 0,
      maxCreateRevision: 0,
    }),
  },
);

export const RANGE_RESPONSE: Schema<RangeResponse> = message({
  ...HEADER,
  kvs: [2, () => KEY_VALUE, REPEATED],
  more: [3, "bool"],
  count: [4, "int"],
});

const PUT_FIELDS = {
  key: [1, "bytes"],
  value: [2, "value"],
  lease: [3, "lease"],
  prevKv: [4, "bool"],
  ignoreValue: [5, "bool"],
  ignoreLease: [6, "bool"],
} as const;

export const PUT_REQUEST: Schema<PutRequest> = message(PUT_FIELDS, {
  empty: () => ({ key: "", value: "", lease: null, prevKv: false, ignoreValue: false, ignoreLease: false }),
});
export const PUT_RESPONSE: Schema<PutResponse> = message({ ...HEADER, prevKv: [2, () => KEY_VALUE] });

const DELETE_FIELDS = { ...KEY_RANGE, prevKv: [3, "bool"] } as const;

export const DELETE_RANGE_REQUEST: Schema<DeleteRangeRequest> = message(DELETE_FIELDS);

export const DELETE_RANGE_RESPONSE: Schema<DeleteRangeResponse> = message({
  ...HEADER,
  deleted: [2, "int"],
  prevKvs: [3, () => KEY_VALUE, REPEATED],
});

export const COMPARE: Schema<Compare> = message(
  {
    result: [1, Object.keys(CompareResult)],
    target: [2, Object.keys(CompareTarget)],
    key: [3, "bytes"],
    version: [4, "int"],
    createRevision: [5, "int"],
    modRevision: [6, "int"],
    value: [7, "value"],
    lease: [8, "lease"],
    rangeEnd: [64, "bytes"],
  },
  {
    empty: () => ({
      result: 0,
      target: 0,
      key: "",
      version: 0,
      createRevision: 0,
      modRevision: 0,
      value: "",
      lease: null,
      rangeEnd: "",
    }),
  },
);

function txnRequest(put: Schema<PutRequest>, deleteRange: Schema<DeleteRangeRequest>): Schema<FlatTxn> {
  const operation = message<RequestOp>(
    {
      requestRange: [1, () => RANGE_REQUEST],
      requestPut: [2, () => put],
      requestDeleteRange: [3, () => deleteRange],
      requestTxn: [4, () => txn],
    },
    {
      empty: () => ({
        requestRange: undefined,
        requestPut: undefined,
        requestDeleteRange: undefined,
        requestTxn: undefined,
      }),
    },
  );
  const txn: Schema<FlatTxn> = message(
    {
      compare: [1, () => COMPARE, REPEATED],
      success: [2, () => operation, REPEATED],
      failure: [3, () => operation, REPEATED],
    },
    { empty: () => ({ compare: [], success: [], failure: [] }) },
  );
  return txn;
}

export const TXN_REQUEST: Schema<FlatTxn> = txnRequest(PUT_REQUEST, DELETE_RANGE_REQUEST);

/** A transaction in a raft entry. Its writes have a field that a client must not be able to set. */
export const ENTRY_TXN: Schema<FlatTxn> = txnRequest(
  message(
    { ...PUT_FIELDS, keptDepth: [100, "int"] },
    {
      empty: () => ({
        key: "",
        value: "",
        lease: null,
        prevKv: false,
        ignoreValue: false,
        ignoreLease: false,
        keptDepth: 0,
      }),
      write(writer, { key = "", value = "", lease = null, prevKv, ignoreValue, ignoreLease, keptDepth = 0 }) {
        if (key !== "") writer.byteString(1, key);
        if (value !== "") writer.value(2, value);
        if (lease !== null) writer.oneofNumber(3, leaseNumberOf(lease));
        writer
          .flag(4, prevKv === true)
          .flag(5, ignoreValue === true)
          .flag(6, ignoreLease === true)
          .number(100, keptDepth);
      },
    },
  ),
  message({ ...DELETE_FIELDS, keptDepth: [100, "int"] }),
);

const RESPONSE_OP = message<ResponseOp>({
  responseRange: [1, () => RANGE_RESPONSE],
  responsePut: [2, () => PUT_RESPONSE],
  responseDeleteRange: [3, () => DELETE_RANGE_RESPONSE],
  responseTxn: [4, () => TXN_RESPONSE],
});

export const TXN_RESPONSE: Schema<FlatTxnResponse> = message({
  ...HEADER,
  succeeded: [2, "bool"],
  responses: [3, () => RESPONSE_OP, REPEATED],
});
