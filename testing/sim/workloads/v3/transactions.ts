// Sends v3 transactions. It checks that their revisions follow real time, and that each response and each effect is that
// of the transaction alone on the model's state at its revision. Together, that is strict serializability.

import { CompareResult, mayWrite, operationsOf } from "@kv/store/internal";
import type { Compare, FlatTxn, FlatTxnResponse, KeyValue } from "@kv/store/internal";
import { TXN_REQUEST, TXN_RESPONSE } from "../../../../packages/server/src/entries/v3/key-messages.ts";
import { GrpcStatus } from "../../../../packages/server/src/errors/v3-error.ts";
import { bodyOf } from "../../../../packages/server/test/support/http/fake-request.ts";
import type { Outcome } from "../clients.ts";
import type { WorkloadContext } from "../context.ts";
import type { Attempt } from "../keys.ts";
import { parse, post } from "./json-calls.ts";
import { compactionOf, describe, select, type Compaction, type KeyModel } from "./key-model.ts";

/** The fields of a key in the order of `CompareTarget`. */
const TARGETS = ["version", "createRevision", "modRevision", "value"] as const;
/** The errors that a valid transaction may get, besides "compacted". A client may repeat it after each of them. */
const EXPECTED_ERRORS: ReadonlySet<number> = new Set([
  GrpcStatus.Unavailable,
  GrpcStatus.Unimplemented,
  GrpcStatus.NotFound,
]);

/** Returns the condition that one field of a key is as it was in `seen`, or that the key is still missing. */
export function unchanged(key: string, seen: KeyValue | undefined, target: number): Compare {
  const { version = 0, createRevision = 0, modRevision = 0, value = "" } = seen ?? {};
  const operands = { version, createRevision, modRevision, value, lease: null };
  return { key, rangeEnd: "", result: CompareResult.EQUAL, target, ...operands };
}

/** The transactions of all v3 clients. */
export class Transactions {
  readonly #context: WorkloadContext;
  readonly #completed: { readonly txn: FlatTxn; readonly response: FlatTxnResponse }[] = [];
  readonly #compacted: Compaction[][] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  /** The values of the puts must be unique. */
  async send({ machine, timeoutMs }: Attempt, txn: FlatTxn): Promise<Outcome<FlatTxnResponse>> {
    const { world, clients, log } = this.#context;
    const indexBefore = log.acknowledgedIndex;
    const outcome = await clients.call(
      machine,
      { timeoutMs, isWrite: mayWrite(txn) },
      async (server, { signal }) =>
        parse(TXN_RESPONSE, await bodyOf(await post(server, signal, "/kv/txn", TXN_REQUEST, [txn]))),
    );
    if (world.isTracing) world.trace(`${machine.name} V3 ${JSON.stringify(txn)}: ${outcome.kind}`);
    const operations = operationsOf(txn);
    if (outcome.kind === "ok") {
      const { revision } = outcome.value.header;
      const isStale = operations.every(({ requestRange }) => requestRange?.serializable);
      if (!isStale && revision < indexBefore + Number(hasWritten(outcome.value)))
        world.violate(
          "linearizability",
          `${machine.name} responded with revision ${revision} after ${indexBefore}`,
        );
      log.acknowledgedIndex = Math.max(log.acknowledgedIndex, revision);
      if (revision >= log.firstIndex) this.#completed.push({ txn, response: outcome.value });
    } else if (outcome.kind !== "unknown")
      for (const { requestPut } of operations) if (requestPut) log.forbid(requestPut.value.toString());
    if (outcome.kind !== "rejected") return outcome;
    if (outcome.error.message.endsWith("compacted")) {
      const reads = operations.flatMap(({ requestRange }) => requestRange ?? []);
      this.#compacted.push(
        reads.map((read) => compactionOf(read, (read.revision || indexBefore) + 1, outcome.from)),
      );
    } else if (!EXPECTED_ERRORS.has(outcome.error.errorCode)) throw outcome.error;
    return outcome;
  }

  check(model: KeyModel): void {
    const { world } = this.#context;
    for (const reads of this.#compacted) {
      world.count("v3ReadCompacted");
      if (!reads.some((read) => model.isJustified(read)))
        world.violate("v3-read", `nothing is lost of ${JSON.stringify(reads)}`);
    }
    for (const { txn, response } of this.#completed) {
      const { revision } = response.header;
      const before = model.at(revision - Number(hasWritten(response)));
      const state = new Map(before);
      this.#replay(model, { before, state, revision }, txn, response);
      this.#expect(
        "atomicity",
        `revision ${revision}`,
        [...model.at(revision).values()],
        [...state.values()],
        true,
      );
    }
  }

  /** Executes a transaction on `state`, and compares each response. Comparisons see the state before all writes. */
  #replay(
    model: KeyModel,
    at: { before: ReadonlyMap<string, KeyValue>; state: Map<string, KeyValue>; revision: number },
    txn: FlatTxn,
    { succeeded, responses }: FlatTxnResponse,
  ): void {
    const { world } = this.#context;
    const { before, state, revision } = at;
    const holds = ({ key, target, ...operands }: Compare): boolean =>
      (before.get(key)?.[TARGETS[target]!] ?? 0) === operands[TARGETS[target]!];
    if (txn.compare.every(holds) !== succeeded)
      return world.violate("v3-compare", `${JSON.stringify(txn.compare)} was ${succeeded} at ${revision}`);
    if (txn.compare.length > 0) world.count(succeeded ? "v3CompareSucceeded" : "v3CompareFailed");
    for (const [i, operation] of (succeeded ? txn.success : txn.failure).entries()) {
      const { requestRange: read, requestPut: put, requestDeleteRange: deletion, requestTxn } = operation;
      const { responseRange, responsePut, responseDeleteRange, responseTxn } = responses[i]!;
      const source = `${JSON.stringify(operation)} at ${revision}`;
      if (requestTxn) this.#replay(model, at, requestTxn, responseTxn!);
      if (read) {
        const kvs = select(read.revision > 0 ? model.at(read.revision) : state, read);
        if (kvs.map(describe).join() !== select(state, read).map(describe).join())
          world.count("v3ReadOfPast");
        this.#expect("v3-read", source, responseRange!.kvs, kvs.slice(0, read.limit || undefined));
        if (responseRange!.count !== kvs.length) world.violate("v3-read", `${source} has a wrong count`);
      } else if (put) {
        const { key, value, lease } = put;
        const { createRevision = revision, version = 0 } = state.get(key) ?? {};
        this.#expect("v3-read", source, [responsePut!.prevKv], [put.prevKv ? state.get(key) : undefined]);
        state.set(key, { key, value, lease, createRevision, modRevision: revision, version: version + 1 });
      } else if (deletion) {
        const kvs = select(state, deletion);
        this.#expect("v3-read", source, responseDeleteRange!.prevKvs, kvs);
        for (const { key } of kvs) state.delete(key);
      }
    }
  }

  #expect(invariant: string, source: string, actual: Keys, expected: Keys, isUnordered = false): void {
    const [got, wanted] = [actual, expected].map((kvs) =>
      (isUnordered ? kvs.map(describe).toSorted() : kvs.map(describe)).join(),
    );
    if (got !== wanted) this.#context.world.violate(invariant, `${source} has ${got} instead of ${wanted}`);
  }
}

type Keys = readonly (KeyValue | undefined)[];

function hasWritten({ responses }: FlatTxnResponse): boolean {
  return responses.some(({ responsePut, responseDeleteRange, responseTxn }) =>
    responseTxn
      ? hasWritten(responseTxn)
      : responsePut !== undefined || (responseDeleteRange?.deleted ?? 0) > 0,
  );
}
