// The entry kind of the v3 API: etcd's v2 `Request` with an ID, the method and field 101. The format is in
// docs/internals/disk-format.md. Hot path.

import { RaftError } from "@kv/raft";
import { forEachTxn, operationsOf, pathOfKey } from "@kv/store/internal";
import type { EntryKind, GuardedWrite, TxnSummary } from "../entry-kind.ts";
import { hasMethod } from "../txn/txn-codec.ts";
import { storePath } from "../v2/request.ts";
import { ENTRY_TXN } from "./key-messages.ts";
import { decodeMessage, encodeFrame } from "./protobuf.ts";
import { message, REPEATED } from "./schema.ts";
import { flatBranchesOf } from "./v3-branches.ts";
import {
  holdsGuards,
  newV3Request,
  type V3Body,
  type V3Grant,
  type V3Guard,
  type V3Request,
} from "./v3-request.ts";
import { FRAME_HEADER_BYTES, WireError } from "./wire.ts";

/** Field 2 with the text "V3". */
const METHOD = Uint8Array.of(0x12, 2, 0x56, 0x33);

/** The proposer checks the limits, so a committed entry only has to fit on the stack. */
const ENTRY_LIMITS = { depth: 1_024, items: Number.POSITIVE_INFINITY };

const SPARE_RATIO_MAX = 1.02;

const GRANT = message<V3Grant>({ id: [1, "lease"], ttl: [2, "int"], keptDepth: [3, "int"] });
const USER = message<{ name: string }>({ name: [1, "string"] });
const GUARD = message<V3Guard>({ path: [1, "bytes"], modifiedIndex: [2, "int"] });

const BODY = message<V3Body>(
  {
    txn: [1, () => ENTRY_TXN],
    grant: [2, () => GRANT],
    user: [3, () => USER],
    guards: [4, () => GUARD, REPEATED],
  },
  { empty: () => ({ txn: undefined, grant: undefined, user: undefined, guards: [] }) },
);

const ENTRY = message<{ id: bigint; method: string; body: V3Body | undefined }>(
  {
    id: [1, "unsigned"],
    method: [2, "string"],
    body: [101, () => BODY],
  },
  { empty: () => ({ id: 0n, method: "", body: undefined }) },
);

/** The caller checks a request's limits before proposing it, and must not reuse the request. */
export const V3_KIND: EntryKind<V3Request> = {
  level: 2,
  matches: (data) => hasMethod(data, METHOD),
  encode(request) {
    const id = (BigInt(request.idHigh) << 32n) | BigInt(request.idLow);
    const frame = encodeFrame(ENTRY, { id, method: request.method, body: request });
    // The raft log keeps the entry, so it must not retain the writer's spare capacity.
    const entry = frame.subarray(FRAME_HEADER_BYTES);
    if (frame.buffer.byteLength <= SPARE_RATIO_MAX * entry.length) return entry;
    const copy = Buffer.allocUnsafeSlow(entry.length);
    copy.set(entry);
    return copy;
  },
  decode,
  prepare: (request) => request,
  adjustTimes: () => undefined,
  mayApplyAhead: () => true, // it writes only clients' keys and leases
  isBudgeted: ({ txn }) =>
    txn === undefined || operationsOf(txn).some(({ requestPut }) => requestPut !== undefined),
  branchesOf: ({ txn }, store) => (txn === undefined ? [{ changes: [] }] : flatBranchesOf(txn, store)),
  grantOwnersOf: ({ grant, user }) => (grant === undefined ? [] : [user?.name ?? null]),
  guard(request, checks, store): GuardedWrite<V3Request> | null {
    if (checks.length === 0) return null;
    const guards = checks.map(({ path, modifiedIndex }) => ({ path, modifiedIndex: modifiedIndex ?? 0 }));
    return {
      entry: newV3Request({ ...request, guards: [...request.guards, ...guards] }),
      // If one of the request's own guards has failed, admitting it again cannot help.
      finish: (outcome) => (outcome === "guard-failed" && holdsGuards(request, store) ? null : outcome),
    };
  },
  describe: (request) => ({ method: request.method, ...summaryOf(request) }),
};

function decode(data: Uint8Array): V3Request | null {
  if (!hasMethod(data, METHOD)) return null;
  try {
    const { id, body } = decodeMessage(
      ENTRY,
      Buffer.from(data.buffer, data.byteOffset, data.length),
      ENTRY_LIMITS,
    );
    if (
      body === undefined ||
      (body.txn === undefined) === (body.grant === undefined) ||
      body.grant?.id === null
    )
      throw new WireError("expected a transaction or a grant");
    return Object.assign(newV3Request(body), { idHigh: Number(id >> 32n), idLow: Number(id & 0xffff_ffffn) });
  } catch (error) {
    throw error instanceof WireError ? new RaftError("E_CODEC", `invalid V3 entry: ${error.message}`) : error;
  }
}

/** Lists the writes of both branches. A range is named by its first key. */
function summaryOf({ txn, grant }: V3Request): TxnSummary {
  if (txn === undefined) return { checkCount: 0, operations: [{ op: "grant", target: grant?.id ?? "" }] };
  let checkCount = 0;
  forEachTxn(txn, ({ compare }) => (checkCount += compare.length));
  const operations = operationsOf(txn).flatMap(({ requestPut, requestDeleteRange }) => {
    const write = requestPut ?? requestDeleteRange;
    const op = requestPut ? "set" : requestDeleteRange?.rangeEnd === "" ? "delete" : "delete-range";
    return write === undefined ? [] : { op, target: storePath(pathOfKey(write.key)) };
  });
  return { checkCount, operations };
}
