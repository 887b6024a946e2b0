import { budgetBytes, retainedLimitBytes, type ProcessLimits } from "@kv/http/internal/memory";
import { EtcdError } from "@kv/store";
import { expect, test } from "vitest";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { newTxnRequest } from "../entries/txn/txn-request.ts";
import { PUT_REQUEST } from "../entries/v3/key-messages.ts";
import { newV3Request } from "../entries/v3/v3-request.ts";
import type { Proposal } from "../entries/kinds.ts";
import { gateOf } from "../../test/support/admission-gate.ts";
import { quotaWrites } from "./quota-table.ts";

const MIB = 1024 * 1024;
const SMALL_HEAP: ProcessLimits = { heapBytes: 64 * MIB, residentBytes: 16_384 * MIB };
const LARGE_HEAP: ProcessLimits = { heapBytes: 4_096 * MIB, residentBytes: 16_384 * MIB };
const SMALL_CONTAINER: ProcessLimits = { heapBytes: 250 * MIB, residentBytes: 256 * MIB };

function put(path: string, val: string): Request {
  return { ...newRequest("PUT", path), val };
}

/** A store with a budget. */
class TestMember {
  readonly store;
  readonly codes;
  readonly budget;
  readonly gate;

  constructor(limits: ProcessLimits, peers: readonly (number | null)[] = []) {
    ({ store: this.store, codes: this.codes, budget: this.budget, gate: this.gate } = gateOf(limits, peers));
  }

  /** Reports whether a request is admitted. With an ID, it stays in flight. */
  admits(request: Proposal, id?: number): boolean {
    const admission = this.gate.admit(request);
    if (admission instanceof EtcdError) return false;
    if (id !== undefined) this.gate.reserve(id, admission);
    return true;
  }

  /** Applies the write if it is admitted. */
  write(path: string, value: string): boolean {
    if (!this.admits(put(path, value))) return false;
    this.store.set(path, { dir: false, value, expiration: null, refresh: false });
    return true;
  }

  /** Writes new keys until one is rejected, and returns their number. */
  fill(value: string): number {
    let count = 0;
    while (this.write(`/1/dir/${count}`, value)) count++;
    return count;
  }
}

test.each([1, 1_000, 90_000, 1_100_000, 10 * MIB])(
  "values of %i bytes are rejected at the limit, and admitted again after a delete",
  (sizeBytes) => {
    const member = new TestMember(SMALL_HEAP);
    const value = "x".repeat(sizeBytes);

    const count = member.fill(value);

    const { limit, used, rejectedWrites } = member.budget.metrics(0);
    expect(used.keysBytes).toBeLessThanOrEqual(limit.keysBytes);
    expect(used.keysBytes).toBeGreaterThan(limit.keysBytes / 2);
    expect(count * sizeBytes).toBeLessThan(SMALL_HEAP.heapBytes / 2);
    expect(rejectedWrites).toBe(1);
    member.store.delete("/1/dir", { dir: true, recursive: true });
    expect(member.write("/1/new", value)).toBe(true);
  },
);

test("the container limit bounds the budget if the heap limit does not", () => {
  const { keysBytes, historyBytes, raftLogBytes } = new TestMember(SMALL_CONTAINER).budget.limit;

  expect(keysBytes + historyBytes + raftLogBytes).toBeLessThan(SMALL_CONTAINER.residentBytes / 3);
});

test("a snapshot may retain less than the raft log allows only on a small, nearly full single member", () => {
  const share = (member: TestMember): number =>
    member.budget.retainedLimitBytes / member.budget.limit.raftLogBytes;
  const value = "x".repeat(200_000);
  const [single, clustered] = [new TestMember(SMALL_HEAP), new TestMember(SMALL_HEAP, [null])];
  expect(share(single)).toBeGreaterThan(1);

  for (const member of [single, clustered]) member.fill(value);
  expect(share(clustered)).toBeGreaterThan(0.75);
  expect(share(single)).toBeLessThan(0.15);

  // Committed entries can take a store beyond its budget.
  for (let n = 0; n < 100; n++)
    single.store.set(`/1/more/${n}`, { dir: false, value, expiration: null, refresh: false });
  expect(share(single)).toBeCloseTo(0.07, 2);
});

test.each([
  [256, 0.14],
  [4_096, 0.25],
])("with a heap of %i MiB, a full member's snapshot may retain %f of the budget", (heapMib, share) => {
  const limits = { ...LARGE_HEAP, heapBytes: heapMib * MIB };
  const fullBytes = budgetBytes(limits, "single");
  expect(retainedLimitBytes(limits, fullBytes) / fullBytes).toBeCloseTo(share, 2);
});

test("rewriting one large key never fills the budget", () => {
  const member = new TestMember(SMALL_HEAP);
  const value = "x".repeat(300_000);

  for (let n = 0; n < 1_000; n++) expect(member.write("/1/state", value)).toBe(true);

  expect(member.store.historyBytes).toBeLessThanOrEqual(member.budget.limit.historyBytes);
});

test.each([
  ["a TTL refresh", put("/1/dir/0", ""), true],
  ["an overwrite of the same size", put("/1/dir/0", "y".repeat(50_000)), true],
  ["a longer value", put("/1/dir/0", "y".repeat(100_000)), false],
  ["a new empty key", put("/1/new", ""), false],
  ["an in-order key", newRequest("POST", "/1/dir"), false],
])("above the limit, only writes that do not grow the store are admitted: %s", (_, request, isAdmitted) => {
  const member = new TestMember(SMALL_HEAP);
  member.fill("x".repeat(50_000));
  member.budget.setPeers([5 * MIB]);

  expect(member.admits(request)).toBe(isAdmitted);
});

test("concurrent writes at all members together stay within the limit", () => {
  const member = new TestMember(SMALL_HEAP, [null, null]);
  const value = "x".repeat(500_000);
  let count = 0;

  while (member.admits(put(`/1/${count}`, value), count)) count++;

  expect(3 * (count - 1) * value.length).toBeLessThan(member.budget.limit.keysBytes);
  member.gate.release(0);
  expect(member.admits(put("/1/new", value))).toBe(true);
});

test("overwrites in flight reject neither each other nor a new key", () => {
  const member = new TestMember(SMALL_HEAP, [null, null]);
  const value = "x".repeat(MIB);
  member.write("/1/state", value);

  for (let id = 0; id < 100; id++) expect(member.admits(put("/1/state", value), id)).toBe(true);

  expect(member.admits(put("/1/new", "x".repeat(10 * MIB)))).toBe(true);
  expect(member.budget.metrics(0)).toMatchObject({ rejectedWrites: 0, isFull: false });
});

test("a long value counts with its JSON escapes", () => {
  const member = new TestMember(SMALL_HEAP);
  const escaped = put("/1/key", "\u0001".repeat(10 * MIB));

  expect(member.admits(escaped)).toBe(false);
  expect(member.write("/1/key", "x".repeat(10 * MIB))).toBe(true);
  expect(member.admits(escaped)).toBe(false);
});

test("all members enforce the budget of the smallest one, until it leaves", () => {
  const small = new TestMember(SMALL_HEAP, [null]).budget;
  const large = new TestMember(LARGE_HEAP, [small.advertisedBytes]).budget;
  small.setPeers([large.advertisedBytes]);
  expect(large.limit).toEqual(small.limit);

  large.setPeers([null]);

  expect(large.limit.keysBytes).toBeGreaterThan(1_024 * MIB);
});

test("logs the budget at start, and repeated rejections once", () => {
  const member = new TestMember(SMALL_HEAP);

  for (let n = 0; n < 3; n++) member.fill("x".repeat(MIB));

  expect(member.codes).toEqual(["memory budget", "memory-budget-exceeded"]);
});

test.each([
  [{ ...SMALL_HEAP, heapBytes: 48 * MIB }, true],
  [{ ...SMALL_CONTAINER, residentBytes: 128 * MIB }, true],
  [SMALL_CONTAINER, false],
])("warns at start about the limits %j: %s", (limits, isTooLow) => {
  expect(new TestMember(limits).codes.includes("memory-limit-too-low")).toBe(isTooLow);
});

test("a full budget rejects grants and transactions that add data, but not those that free as much", () => {
  const member = new TestMember(SMALL_HEAP);
  member.fill("x".repeat(90_000));
  for (let i = 0; member.write(`/1/${i}`, ""); i++);
  const write = { op: "set", value: "v", ttl: 0, lease: null, owner: null, recursive: false } as const;
  const admits = (...paths: string[]): boolean =>
    member.admits(newTxnRequest({ writes: paths.map((path) => ({ ...write, path })) }));

  expect(admits("/1/dir/0", "/1/dir/1")).toBe(true);
  expect(admits("/1/dir/0", "/1/another-key")).toBe(true);
  expect(admits("/1/another-key")).toBe(false);
  expect(member.admits(newTxnRequest({ leaseOps: [{ op: "grant", lease: "", ttl: 1, owner: null }] }))).toBe(
    false,
  );
});

test("only a small v2 write skips the gate, without quotas and while half of the budget is free", () => {
  const { store, gate, budget } = gateOf(SMALL_HEAP);
  const small = put("/1/a", "v");
  const others = [put("/1/a", "v".repeat(513)), put(`/1/${"a".repeat(62)}`, "v"), newTxnRequest({})];
  expect([small, ...others].map((request) => gate.isNegligible(request))).toEqual([
    true,
    false,
    false,
    false,
  ]);

  const large = gate.admit(put("/1/b", "v".repeat(budget.quota.limit / 2)));
  if (large instanceof EtcdError) throw large;
  gate.reserve(1, large);
  expect(gate.isNegligible(small)).toBe(false);
  gate.release(1);
  expect(gate.isNegligible(small)).toBe(true);

  store.featureLevel = 3;
  store.transact(newTxnRequest({ writes: quotaWrites("bytes", "/a", 0, "1") }));
  expect(gate.isNegligible(small)).toBe(false);
});

test.each([
  [64, 512, 127, true],
  [65, 512, 127, false],
  [64, 513, 127, false],
  [64, 512, 128, false],
])(
  "a v3 put with %i and %i units skips the gate while %i proposals wait: %s",
  (keyUnits, valueUnits, pendingCount, expected) => {
    const requestPut = { ...PUT_REQUEST.empty(), key: "k".repeat(keyUnits), value: "v".repeat(valueUnits) };
    const request = newV3Request({ txn: { compare: [], success: [{ requestPut }], failure: [] } });

    expect(gateOf(SMALL_HEAP).gate.isNegligible(request, pendingCount)).toBe(expected);
  },
);

test.each([0.25, 0.5, 0.7])(
  "the event history makes way for a session table that takes %d of their area",
  (ratio) => {
    const member = new TestMember(SMALL_CONTAINER);
    const { store, budget } = member;
    const { historyBytes } = budget.limit;
    const write = {
      session: "s",
      number: 1,
      firstPending: 1,
      since: null,
      user: null,
      headSum: 0,
      bodySum: 0,
    };
    store.sessions.record(write, "", Math.floor(ratio * historyBytes), 0);

    budget.fitHistory();
    for (let count = 0; count < 500; count++) member.write("/1/a", String(count).padEnd(20_000));

    expect(store.sessions.sizeBytes).toBeGreaterThan(ratio * historyBytes);
    expect(store.historyBytes).toBeGreaterThan(0);
    expect(store.historyBytes + store.sessions.sizeBytes).toBeLessThanOrEqual(historyBytes);
  },
);
