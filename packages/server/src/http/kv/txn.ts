// Serves POST /kv/txn. A transaction with writes goes through raft. One without is a local read after a read barrier.

import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { EtcdError, type NodeExtern, type Transaction, type TxnResult } from "@kv/store";
import { valueLengthOf } from "@kv/store/internal";
import { z } from "zod";
import { auditOf } from "../../auth/access/audit-record.ts";
import { overwrittenFiles, type MemoryHolder } from "../../memory/memory-holder.ts";
import { chunksOf, nodeParts } from "../../streams/chunks.ts";
import type { Outcome } from "../../entries/once/outcome.ts";
import { pendingWriteOf } from "../../propose/pending-write.ts";
import { leaseError } from "../../propose/lease-errors.ts";
import type { LeaseService, TxnService } from "../../api/txn-api.ts";
import { TXN_MAX_BYTES } from "../../entries/txn/txn-size.ts";
import { nextIteration, SLICE_UNITS } from "../../scheduling/time-slicing.ts";
import { markRead } from "../call/request-meter.ts";
import type { RouteCall } from "../routing/route-call.ts";
import type { Caller } from "../call/caller.ts";
import { clientKey, nodeJson, textJson } from "../../streams/node-json.ts";
import { authorizeAttach, leaseUserOf } from "../call/lease-access.ts";
import { QUESTION, writeIdIn } from "../encoding/write-id.ts";
import { invalidField, jsonBody, staleFlag } from "../routing/params.ts";
import { route, type Route } from "../routing/route.ts";
import { txnBody } from "./txn-body.ts";

type Txn = Omit<Transaction, "time">;

/** Returns the route of transactions. `leases` is null if the server manages none. */
export function txnRoutes(txn: TxnService, leases: LeaseService | null): Route[] {
  return [
    route({
      method: "POST",
      path: "/kv/txn",
      id: "transact",
      summary: "Check, read and write keys atomically; writes require feature level 3 or higher",
      feature: "txn",
      access: "caller",
      audit: null,
      query: z.strictObject({ stale: staleFlag }),
      body: jsonBody(txnBody, TXN_MAX_BYTES),
      responses: (schemas) => ({ 200: schemas.TxnResult, default: schemas.TxnError }),
      replay,
      handle: (call, { query, body }) => serve(call, txn, leases, body, query.stale),
    }),
  ];
}

async function serve(
  call: RouteCall,
  service: TxnService,
  leases: LeaseService | null,
  txn: Txn,
  stale: boolean,
): Promise<HttpResponse> {
  const record = auditOf(call.request);
  if (record !== undefined) {
    record.isRecorded = txn.writes.length > 0;
    record.keys = txn.writes.map(({ path }) => clientKey(path));
    record.deletes = record.keys.filter((_, at) => txn.writes[at]?.op === "delete");
  }
  if (txn.writes.length === 0) {
    markRead(call.request);
    await call.prepareRead(stale, (caller) => authorize(caller, txn));
    return respond(call, txn, service.read(txn));
  }
  call.authorize((caller) => authorize(caller, txn));
  if (stale) throw invalidField("stale is only for transactions without writes");
  if (writeIdIn(call.request) === QUESTION)
    throw invalidField(`X-Kv-Write-Id: ${QUESTION} is only for transactions without writes`);
  let owner = leaseUserOf(call.caller.identity);
  if (owner !== null && leases !== null && txn.writes.some(({ lease }) => lease !== null))
    owner = await authorizeAttach(call, leases, new Set(txn.writes.flatMap(({ lease }) => lease ?? [])));
  const write = pendingWriteOf(call.request);
  if (write !== undefined) write.checkCount = txn.checks.length;
  const result = await service.commit(owner === null ? txn : withOwner(txn, owner), call.request);
  if (record !== undefined && result.failure === null) {
    record.index = result.index;
    record.keys = result.writes.map(({ path }) => clientKey(path)); // an append now has its name
  }
  return respond(call, txn, result);
}

function replay(call: RouteCall, { index, reads = [], writes = [], failure }: Outcome): HttpResponse {
  if (failure === undefined) return respond(call, { writes: [] }, { index, reads, writes, failure: null });
  const { part = "write", position = 0, errorCode, cause } = failure;
  const reason = new EtcdError(errorCode, cause, index);
  return respond(call, { writes: [] }, { index, reads, writes, failure: { part, position, reason } });
}

function withOwner({ checks, reads, writes }: Txn, owner: string): Txn {
  return {
    checks,
    reads,
    writes: writes.map((write) => (write.lease === null ? write : { ...write, owner })),
  };
}

function authorize(caller: Caller, { checks, reads, writes }: Txn): void {
  if (caller.identity.isRoot) return;
  for (const path of [...checks.map((check) => check.path), ...reads])
    caller.require({ key: clientKey(path), isWrite: false, recursive: false });
  for (const { path, recursive } of writes)
    caller.require({ key: clientKey(path), isWrite: true, recursive });
}

function respond(
  call: RouteCall,
  txn: Pick<Txn, "writes">,
  { index, reads, writes, failure }: TxnResult,
): HttpResponse {
  if (failure === null) {
    const written = writes.map(({ path, modifiedIndex }) => {
      const key = textJson("key", clientKey(path));
      return modifiedIndex === null ? `{${key}}` : `{${key},"modifiedIndex":${modifiedIndex}}`;
    });
    const head = `{"index":${index},"writes":[${written.join(",")}]`;
    if (reads.length === 0) return call.jsonText(`${head},"reads":[]}`);
    if (isLarge(reads)) return withReads(call, call.jsonText(`${head}}`), reads);
    const nodes = reads.map((node) => (node === null ? "null" : nodeJson(node)));
    return call.jsonText(`${head},"reads":[${nodes.join(",")}]}`);
  }
  const { part, position, reason } = failure;
  const error =
    typeof reason === "string" ? leaseError(reason, txn.writes[position]?.lease ?? "", index) : reason;
  return withReads(call, call.error(error, { failed: { [part]: position } }), reads);
}

/** Adds `reads` to a JSON response. Large values are streamed, because 128 of them can exceed the heap. */
function withReads(
  call: RouteCall,
  response: HttpResponse,
  reads: readonly (NodeExtern | null)[],
): HttpResponse {
  assert(typeof response.body === "string", "a JSON response has a text body");
  const head = `${response.body.slice(0, -"}\n".length)},"reads":[`;
  const parts = bodyParts(head, reads);
  return { ...response, body: isLarge(reads) ? streamed(call, chunksOf(parts), reads) : [...parts].join("") };
}

function isLarge(reads: readonly (NodeExtern | null)[]): boolean {
  return reads.reduce((sum, node) => sum + valueLengthOf(node), 0) > SLICE_UNITS;
}

function* bodyParts(head: string, reads: readonly (NodeExtern | null)[]): Generator<string, void, void> {
  yield head;
  for (const [position, node] of reads.entries()) {
    if (position > 0) yield ",";
    yield* node === null ? ["null"] : nodeParts(node);
  }
  yield "]}\n";
}

/** Streams `chunks`, which come from the nodes in `reads`, and releases both at the end. */
function streamed(
  { store }: RouteCall,
  chunks: Iterator<string, undefined>,
  reads: readonly (NodeExtern | null)[],
): AsyncIterable<string> & MemoryHolder {
  let held: { readonly chunks: typeof chunks; readonly reads: typeof reads } | null = { chunks, reads };
  const next = async (): Promise<IteratorResult<string, undefined>> => {
    await nextIteration();
    const step = held?.chunks.next() ?? { done: true, value: undefined };
    if (step.done === true) held = null;
    return step;
  };
  return {
    get retainedFiles() {
      return overwrittenFiles(store, held?.reads ?? []);
    },
    [Symbol.asyncIterator]: () => ({ next }),
  };
}
