// The KV service. Range, Put and DeleteRange are transactions with one operation.

import { assert } from "@kv/shared/assert";
import type { FlatTxnResponse, KeyValue, RequestOp } from "@kv/store/internal";
import { compactionFloor, raisingFloor } from "../../../api/compaction-floor.ts";
import { audit } from "../../../auth/access/audit-record.ts";
import {
  DELETE_RANGE_REQUEST,
  DELETE_RANGE_RESPONSE,
  HEADER_ONLY,
  PUT_REQUEST,
  PUT_RESPONSE,
  RANGE_REQUEST,
  RANGE_RESPONSE,
  TXN_REQUEST,
  TXN_RESPONSE,
} from "../../../entries/v3/key-messages.ts";
import { message } from "../../../entries/v3/schema.ts";
import { etcdV3Error, isEtcdV3Error } from "../../../errors/v3-error.ts";
import type { V3Call } from "../call.ts";
import { unary, type Method, type V3Deps } from "../method.ts";
import { transact } from "../transact.ts";

export function keyMethods(deps: V3Deps): Method[] {
  const execute = (call: V3Call, operation: RequestOp): Promise<FlatTxnResponse> =>
    transact(call, { compare: [], success: [operation], failure: [] }, deps);
  return [
    unary({
      name: "/etcdserverpb.KV/Range",
      paths: ["/kv/range"],
      access: "caller",
      request: RANGE_REQUEST,
      response: RANGE_RESPONSE,
      async handle(call, requestRange) {
        const { header, responses } = await execute(call, { requestRange });
        const { kvs, more, count } = responses[0]!.responseRange!;
        return { header: call.header(header.revision), kvs, more, count };
      },
      keysIn: ({ kvs }) => kvs,
    }),
    unary({
      name: "/etcdserverpb.KV/Put",
      paths: ["/kv/put"],
      access: "caller",
      hasRaisedLimits: true,
      request: PUT_REQUEST,
      response: PUT_RESPONSE,
      async handle(call, requestPut) {
        try {
          const { header, responses } = await execute(call, { requestPut });
          return { header: call.header(header.revision), prevKv: responses[0]?.responsePut?.prevKv };
        } catch (error) {
          // etcd reports a missing lease before a missing key here, but after it in a transaction.
          const { lease } = requestPut;
          if (lease === null || !isEtcdV3Error(error, "key-not-found")) throw error;
          throw deps.leases.local.get(lease, null) === null ? etcdV3Error("lease-not-found") : error;
        }
      },
      keysIn: ({ prevKv }) => (prevKv === undefined ? [] : [prevKv]),
    }),
    unary({
      name: "/etcdserverpb.KV/DeleteRange",
      paths: ["/kv/deleterange"],
      access: "caller",
      request: DELETE_RANGE_REQUEST,
      response: DELETE_RANGE_RESPONSE,
      async handle(call, requestDeleteRange) {
        const { header, responses } = await execute(call, { requestDeleteRange });
        return { ...responses[0]?.responseDeleteRange, header: call.header(header.revision) };
      },
      keysIn: ({ prevKvs }) => prevKvs,
    }),
    unary({
      name: "/etcdserverpb.KV/Txn",
      paths: ["/kv/txn"],
      access: "caller",
      hasRaisedLimits: true,
      request: TXN_REQUEST,
      response: TXN_RESPONSE,
      async handle(call, txn) {
        const response = await transact(call, txn, deps);
        return { ...response, header: call.header(response.header.revision) };
      },
      keysIn,
    }),
    unary({
      name: "/etcdserverpb.KV/Compact",
      paths: ["/kv/compaction"],
      access: "root", // as in etcd 3.5.28 and later, because it hides every user's history
      request: message<{ revision: number }>({ revision: [1, "int"] }),
      response: HEADER_ONLY,
      async handle(call, { revision }) {
        const { server } = deps;
        audit(call.request, { details: { revision } });
        call.markWrite();
        for (;;) {
          await call.readBarrier();
          if (revision <= compactionFloor(server)) throw etcdV3Error("compacted");
          if (revision > server.etcdIndex) throw etcdV3Error("future-revision");
          call.beginWrite();
          const { failure, index } = await server.txn.commit(raisingFloor(server, revision), call.request);
          assert(failure === null || failure.part === "check", "only the check of the floor can fail");
          if (failure === null) return { header: call.header(index) };
        }
      },
    }),
  ];
}

function keysIn({ responses }: FlatTxnResponse): KeyValue[] {
  const lists = responses.map(({ responseRange, responsePut, responseDeleteRange, responseTxn }) =>
    responseTxn
      ? keysIn(responseTxn)
      : (responseRange?.kvs ?? responseDeleteRange?.prevKvs ?? responsePut?.prevKv ?? []),
  );
  // `flatMap` visits each key, whereas `concat` copies a list as a block. The limit on operations bounds the arguments.
  return Array<KeyValue>().concat(...lists);
}
