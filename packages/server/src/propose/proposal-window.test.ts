// Runs `Proposals` over a simulated link with a fixed bandwidth and latency.

import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { StoreEvent, type EtcdError } from "@kv/store";
import { resultOf } from "../api/server-api.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { peekRequestId } from "../entries/v2/request-codec.ts";
import { PUT_REQUEST } from "../entries/v3/key-messages.ts";
import { newV3Request } from "../entries/v3/v3-request.ts";
import { IdGenerator } from "./id-generator.ts";
import { Proposals } from "./proposals.ts";

const STEP_MS = 10;
const MB = 1_000_000;
const NODE = { key: "/1/a", value: "", dir: false, expiration: null, ttl: 0, nodes: null };
const APPLIED = resultOf(
  new StoreEvent("set", { ...NODE, modifiedIndex: 1, createdIndex: 1 }, null, 1, { refresh: false }),
);

function link(bytesPerMs: number, latencyMs = 0) {
  const ids = new IdGenerator(parseNodeId("1"), 0);
  const state = { nowMs: 0, freeAtMs: 0, bytesPerMs, sentCount: 0 };
  const deferred: (() => void)[] = [];
  const wire: { suffix: number; atMs: number }[] = [];
  const proposals = new Proposals({
    ids,
    timeoutMs: 7_000,
    now: () => state.nowMs,
    submit(data) {
      const halves = new Uint32Array(2);
      peekRequestId(data, halves);
      state.freeAtMs = Math.max(state.freeAtMs, state.nowMs) + data.length / state.bytesPerMs;
      wire.push({ suffix: ids.ownSuffix(halves[0]!, halves[1]!), atMs: state.freeAtMs + latencyMs });
      if (data.length > 100) state.sentCount++;
      return "ok";
    },
    term: () => 1,
    defer: (callback) => deferred.push(callback),
    timeoutCause: () => "timed out",
  });

  async function run(durationMs: number): Promise<void> {
    for (const endMs = state.nowMs + durationMs; state.nowMs < endMs;) {
      state.nowMs += STEP_MS;
      while (wire[0] !== undefined && wire[0].atMs <= state.nowMs)
        proposals.take(wire.shift()!.suffix)?.resolve(APPLIED);
      if (state.nowMs % 100 === 0) proposals.sweep();
      for (let hop = 0; hop < 3; hop++) await Promise.resolve();
      for (const callback of deferred.splice(0)) callback();
    }
  }

  /** Resolves with "ok" or the cause of the error. */
  function write(address: string, val: string, signal = new AbortController().signal): Promise<string> {
    const request: Request = { ...newRequest("PUT", "/1/a"), val };
    const caller = { signal, remote: { address } };
    return proposals.propose(request, caller).then(
      () => "ok",
      (error: EtcdError) => error.etcdCause,
    );
  }

  /** Like `write`, for 1 MB over HTTP/2. */
  function call(signal = new AbortController().signal, method: "V3" | "PUT" = "V3"): Promise<string> {
    const value = "x".repeat(MB);
    const success = [{ requestPut: { ...PUT_REQUEST.empty(), key: "/a", value } }];
    const request =
      method === "V3"
        ? newV3Request({ txn: { compare: [], success, failure: [] } })
        : { ...newRequest(method, "/1/a"), val: value };
    const caller = { signal, remote: { address: "a" }, isFlowControlled: true };
    return proposals.propose(request, caller).then(
      () => "ok",
      (error: EtcdError) => error.etcdCause,
    );
  }

  /** Starts `count` connections that write in a loop. */
  function writers(address: string, count: number, sizeBytes: number) {
    const seen = { bytes: 0, slowestMs: 0, errors: new Set<string>() };
    const val = "x".repeat(sizeBytes);
    const next = (): void => {
      const startMs = state.nowMs;
      void write(address, val).then((outcome) => {
        seen.slowestMs = Math.max(seen.slowestMs, state.nowMs - startMs);
        if (outcome === "ok") seen.bytes += sizeBytes;
        else seen.errors.add(outcome);
        next();
      });
    };
    for (let connection = 0; connection < count; connection++) next();
    return seen;
  }

  return { state, wire, proposals, run, write, call, writers };
}

test.each([
  { hosts: 1, count: 16, sizeBytes: MB },
  { hosts: 16, count: 1, sizeBytes: MB },
  { hosts: 1, count: 250, sizeBytes: 64_000 },
  { hosts: 1, count: 3_000, sizeBytes: 3_000 },
])("on a slow link, other clients overtake $hosts × $count writers of $sizeBytes bytes", async (load) => {
  const { run, writers } = link(2_000);
  const heavy = Array.from({ length: load.hosts }, (_, host) =>
    writers(`${host}`, load.count, load.sizeBytes),
  );
  const light = [writers("renewer", 1, 10), writers("registrar", 1, 2_000)];
  await run(12_000);

  for (const { bytes, slowestMs, errors } of light) {
    expect(bytes).toBeGreaterThan(0);
    expect(slowestMs).toBeLessThan(1_200);
    expect([...errors]).toEqual([]);
  }
  expect(heavy.reduce((sum, { bytes }) => sum + bytes, 0)).toBeGreaterThan(0.85 * 24 * MB);
  // A write that waited too long is rejected before it is sent, so its outcome is known.
  for (const { errors } of heavy) expect(errors).not.toContain("timed out");
});

test("quorum reads of long keys do not fill the link", async () => {
  const { run, writers, proposals } = link(2_000);
  const renewer = writers("renewer", 1, 10);
  const reads = [];
  for (let count = 0; count < 50; count++) {
    reads.push(proposals.propose(newRequest("QGET", `/1/${"k".repeat(60_000)}`), null));
    await run(STEP_MS);
  }
  await run(2_000);
  await Promise.all(reads);
  expect(renewer.slowestMs).toBeLessThan(100);
});

test("clients get the same bytes, whatever their connections and value sizes", async () => {
  const { run, writers } = link(2_000);
  const [many, few] = [writers("many", 200, 20_000), writers("few", 10, 200_000)];
  await run(10_000);
  expect(few.bytes / many.bytes).toBeCloseTo(1, 0);
});

test("one client alone fills a fast link with a long round trip", async () => {
  const { run, writers } = link(20_000, 200);
  const seen = writers("only", 40, 200_000);
  await run(3_000);
  expect(seen.bytes).toBeGreaterThan(0.75 * 60 * MB);
});

test("the window grows gradually, and starts small again after a pause", async () => {
  const { run, write, state, wire } = link(1_000_000);
  const burst = (count: number) => Array.from({ length: count }, () => write("a", "x".repeat(500_000)));
  void burst(12);
  expect(wire).toHaveLength(2);
  await run(STEP_MS);
  expect(wire).toHaveLength(8);
  await run(2_000);
  expect(state.sentCount).toBe(12);
  void burst(4);
  expect(wire).toHaveLength(2);
});

test.each([
  [100, "ok"],
  [1_000, "etcdserver: the client has gone before its request was proposed"],
])("a write whose client half-closes while it is held for %i ms ends with: %s", async (heldMs, outcome) => {
  const { run, write, state } = link(MB / heldMs);
  const value = "x".repeat(MB);
  const results = [write("a", value), write("a", value, AbortSignal.abort()), write("a", value)];
  await run(3 * heldMs + 100);
  expect(await Promise.all(results)).toEqual(["ok", outcome, "ok"]);
  expect(state.sentCount).toBe(outcome === "ok" ? 3 : 2);
});

test.each([
  ["a new term", (proposals: Proposals) => proposals.termBegan(2), 0],
  ["a snapshot", (proposals: Proposals) => proposals.replacedThrough(1), 0],
  ["its timeout", () => undefined, 7_000],
])("a lost proposal frees the window after %s", async (_, event, afterMs) => {
  const { run, write, wire, proposals } = link(100_000);
  void write("a", "x".repeat(MB));
  wire.length = 0;
  await run(afterMs);
  const result = write("a", "x".repeat(MB));
  event(proposals);
  await run(100);
  expect(await Promise.race([result, Promise.resolve("pending")])).toBe("ok");
});

test.each([
  ["V3", 30],
  ["PUT", 6],
] as const)("of 30 %s writes over HTTP/2 that take a second each, %i succeed", async (method, count) => {
  const { run, call } = link(1_000);
  const results = Promise.all(Array.from({ length: 30 }, () => call(undefined, method)));
  await run(31_000);
  expect((await results).filter((outcome) => outcome === "ok")).toHaveLength(count);
});

test("a v3 write that has waited long is rejected unsent once nothing commits", async () => {
  const { run, call, state, wire } = link(1_000);
  const outcomes: string[] = [];
  for (let count = 0; count < 30; count++) void call().then((outcome) => outcomes.push(outcome));
  await run(10_500);
  wire.length = 0;
  state.freeAtMs = Number.POSITIVE_INFINITY;
  await run(7_100);

  expect(outcomes).toHaveLength(30);
  expect(outcomes.filter((outcome) => outcome === "timed out")).toHaveLength(1);
  expect(state.sentCount).toBe(11);
});

test("a v3 write is not sent after its client has cancelled it", async () => {
  const { run, call, state } = link(1_000);
  const results = [call(), call(), call(AbortSignal.abort()), call()];
  await run(4_000);
  expect((await Promise.all(results)).map((outcome) => outcome === "ok")).toEqual([true, true, false, true]);
  expect(state.sentCount).toBe(3);
});
