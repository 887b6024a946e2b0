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
import { message, REPEATED, type Schema } from "./schema.ts";

/** Within a transaction's response, a header has only the revision. */
export interface ResponseHeader {
  readonly clusterId?: bigint;
  readonly memberId?: bigint;
  readonly revision: number;
  readonly raftTerm?: number;
}

const RESPONSE_HEADER: Schema<ResponseHeader> = message({
  clusterId: [1, "unsigned"],
  memberId: [2, "unsigned"],
  revision: [3, "int"],
  raftTerm: [4, "int"],
});

export const KEY_VALUE: Schema<KeyValue> = message({
  key: [1, "bytes"],
  createRevision: [2, "int"],
  modRevision: [3, "int"],
  version: [4, "int"],
  value: [5, "bytes"],
  lease: [6, "lease"],
});

const KEY_RANGE = { key: [1, "bytes"], rangeEnd: [2, "bytes"] } as const;

export interface WithHeader {
  readonly header: ResponseHeader;
}

/** The first field of every response. */
export const HEADER: { readonly header: readonly [1, () => Schema] } = { header: [1, () => RESPONSE_HEADER] };
export const HEADER_ONLY: Schema<WithHeader> = message(HEADER);

export const RANGE_REQUEST: Schema<RangeRequest> = message({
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
});

export const RANGE_RESPONSE: Schema<RangeResponse> = message({
  ...HEADER,
  kvs: [2, () => KEY_VALUE, REPEATED],
  more: [3, "bool"],
  count: [4, "int"],
});

const PUT_FIELDS = {
  key: [1, "bytes"],
  value: [2, "bytes"],
  lease: [3, "lease"],
  prevKv: [4, "bool"],
  ignoreValue: [5, "bool"],
  ignoreLease: [6, "bool"],
} as const;

export const PUT_REQUEST: Schema<PutRequest> = message(PUT_FIELDS);
export const PUT_RESPONSE: Schema<PutResponse> = message({ ...HEADER, prevKv: [2, () => KEY_VALUE] });

const DELETE_FIELDS = { ...KEY_RANGE, prevKv: [3, "bool"] } as const;

export const DELETE_RANGE_REQUEST: Schema<DeleteRangeRequest> = message(DELETE_FIELDS);

export const DELETE_RANGE_RESPONSE: Schema<DeleteRangeResponse> = message({
  ...HEADER,
  deleted: [2, "int"],
  prevKvs: [3, () => KEY_VALUE, REPEATED],
});

export const COMPARE: Schema<Compare> = message({
  result: [1, Object.keys(CompareResult)],
  target: [2, Object.keys(CompareTarget)],
  key: [3, "bytes"],
  version: [4, "int"],
  createRevision: [5, "int"],
  modRevision: [6, "int"],
  value: [7, "bytes"],
  lease: [8, "lease"],
  rangeEnd: [64, "bytes"],
});

function txnRequest(put: Schema<PutRequest>, deleteRange: Schema<DeleteRangeRequest>): Schema<FlatTxn> {
  const operation = message<RequestOp>({
    requestRange: [1, () => RANGE_REQUEST],
    requestPut: [2, () => put],
    requestDeleteRange: [3, () => deleteRange],
    requestTxn: [4, () => txn],
  });
  const txn: Schema<FlatTxn> = message({
    compare: [1, () => COMPARE, REPEATED],
    success: [2, () => operation, REPEATED],
    failure: [3, () => operation, REPEATED],
  });
  return txn;
}

export const TXN_REQUEST: Schema<FlatTxn> = txnRequest(PUT_REQUEST, DELETE_RANGE_REQUEST);

/** A transaction in a raft entry. Its writes have a field that a client must not be able to set. */
export const ENTRY_TXN: Schema<FlatTxn> = txnRequest(
  message({ ...PUT_FIELDS, floor: [100, "int"] }),
  message({ ...DELETE_FIELDS, floor: [100, "int"] }),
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
