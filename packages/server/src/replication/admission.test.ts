// Runs the admission gates of three members against one raft log, with seeded delays between all steps.

import { EntryType, parseNodeId } from "@kv/raft";
import type { TxnWrite } from "@kv/store";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { Applier } from "../apply/applier.ts";
import { Cluster } from "../cluster/cluster.ts";
import { RELEASE } from "../config/config.ts";
import type { Proposal } from "../entries/kinds.ts";
import { newTxnRequest } from "../entries/txn/txn-request.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { PUT_REQUEST } from "../entries/v3/key-messages.ts";
import { newV3Request } from "../entries/v3/v3-request.ts";
import { withRejection } from "../errors/rejection.ts";
import { gateOf } from "../../test/support/admission-gate.ts";
import { quotaWrites } from "../memory/quota-table.ts";
import { cancelledError } from "../propose/cancellation.ts";
import { IdGenerator } from "../propose/id-generator.ts";
import { Proposals } from "../propose/proposals.ts";

const LEASE = "0".repeat(16);
const EXPIRATION = 1_900_000_000_123_456_789n;
const KEYS = [0, 1, 2, 3];
const MEMBERS = [0, 1, 2] as const;
type Position = (typeof MEMBERS)[number];

const text = (length: number) => "x".repeat(length);
const write = (op: TxnWrite["op"], key: string, fields: Partial<TxnWrite>): TxnWrite => {
  return {
    op,
    path: `/1/app/${key}`,
    value: "",
    ttl: 0,
    lease: null,
    owner: null,
    recursive: true,
    ...fields,
  };
};
const set = (key: string, length: number, fields = {}) =>
  write("set", key, { value: text(length), ...fields });
const remove = (key: string) => write("delete", key, {});
const txn = (...writes: TxnWrite[]) => newTxnRequest({ writes, time: EXPIRATION });
const v2 = (method: Request["method"], key: string, length = 0, fields: Partial<Request> = {}): Request => {
  return { ...newRequest(method, `/1/app/${key}`), val: text(length), ...fields };
};
const v3 = (key: string, length: number, deletedFrom?: string) => {
  const requestPut = { ...PUT_REQUEST.empty(), key: `/app/${key}`, value: text(length) };
  const deletes =
    deletedFrom === undefined
      ? []
      : [{ requestDeleteRange: { key: `/app/${deletedFrom}`, rangeEnd: "\0", prevKv: true } }];
  return newV3Request({ txn: { compare: [], success: [...deletes, { requestPut }], failure: [] } });
};
const leaseOp = (op: "grant" | "renew" | "revoke", lease = LEASE) =>
  newTxnRequest({ leaseOps: [{ op, lease, ttl: op === "grant" ? 60 : 0, owner: null }] });
const claim = (key: number) => txn(set(`q/claims/${key}`, 36, { ttl: 9 }));
const replace = (round: number) =>
  txn(remove("jobs"), ...KEYS.map((key) => set(`jobs/${"abcdefghij"[round % 10]}/${key}`, 5_500)));
const split = (key: string) => txn(remove("jobs"), set("jobs/0", 11_000), set(key, 11_000));

function memberOf(id: number, cluster: { nowMs: number; hasLeader: boolean }) {
  const { store, gate, budget } = gateOf(undefined, [null, null]);
  const ids = new IdGenerator(parseNodeId(String(id)), 0);
  const outbox: Uint8Array[] = [];
  const proposals = new Proposals({
    ids,
    timeoutMs: 7_000,
    now: () => cluster.nowMs,
    submit: (data) => (cluster.hasLeader ? (outbox.push(data), "ok") : "dropped"),
    term: () => 1,
    defer: queueMicrotask,
    timeoutCause: () => "timed out",
    admission: { store, gate: () => gate },
  });
  const options = { onVersion() {}, ownVersion: RELEASE.version, forgetsNewerVersions: false };
  const applier = new Applier(
    {
      store,
      cluster: new Cluster(parseNodeId("c"), store, options),
      now: () => 0,
      ids,
      requests: proposals,
      membership: { settle() {} },
      members: { memberAdded() {}, memberUpdated() {}, memberRemoved() {} },
      onForeignEntry() {},
    },
    { index: 0, term: 1 },
  );
  return { store, budget, outbox, proposals, applier };
}

/** Three members with the same keys below `/app`, and a limit that leaves `headroomBytes`. */
class Members {
  nowMs = 0;
  hasLeader = true;
  readonly log: Uint8Array[] = [];
  readonly members = [memberOf(1, this), memberOf(2, this), memberOf(3, this)] as const;
  readonly startBytes: number;
  /** The highest and the lowest usage after any entry. */
  peakBytes = 0;
  troughBytes = Infinity;

  constructor(kind: "quota" | "memory", headroomBytes: number) {
    for (const { store } of this.members) {
      store.featureLevel = 3;
      store.leases.grant(LEASE, 60, null);
      for (const key of KEYS) {
        const files = ["jobs", "blobs", "own", "q/items"].map((dir) => set(`${dir}/${key}`, 6_000));
        store.transact(txn(...files, set(`leased/${key}`, 6_000, { lease: LEASE }), set("held", 6_000)));
      }
    }
    this.startBytes = this.usedBytes();
    for (const { store, budget } of this.members) {
      const limit = Math.max(0, this.startBytes + headroomBytes);
      if (kind === "quota") store.transact(txn(...quotaWrites("bytes", "/app", limit, "1")));
      else budget.quota.limit = Math.max(0, store.treeBytes + headroomBytes);
    }
  }

  usedBytes(at: Position = 0): number {
    return this.members[at].store.usage.at("/1/app")?.sizeBytes ?? 0;
  }

  /** Resolves to the reason of a rejection, or else to null. */
  send(at: Position, request: Proposal): Promise<string | null> {
    return this.members[at].proposals.propose(request, null).then(
      () => null,
      (error) => withRejection([], error)[0]?.[1] ?? null,
    );
  }

  forward(at: Position): void {
    this.log.push(...this.members[at].outbox.splice(0));
  }

  async apply(at: Position): Promise<void> {
    const { applier } = this.members[at];
    for (const data of this.log.slice(applier.index)) {
      applier.apply([{ type: EntryType.Normal, term: 1, index: applier.index + 1, data }]);
      this.peakBytes = Math.max(this.peakBytes, this.usedBytes(at));
      this.troughBytes = Math.min(this.troughBytes, this.usedBytes(at));
    }
    for (let step = 0; step < 8; step++) await Promise.resolve();
  }

  timeOut(at: Position): void {
    this.nowMs += 8_000;
    this.members[at].proposals.sweep();
  }

  async settle(): Promise<void> {
    do {
      for (const at of MEMBERS) this.forward(at);
      for (const at of MEMBERS) await this.apply(at);
    } while (this.members.some(({ outbox }) => outbox.length > 0));
  }

  /** Admits all requests, each on the next member, before any is applied. */
  async race(...requests: Proposal[]): Promise<(string | null)[]> {
    const results = requests.map((request, position) => this.send(MEMBERS[position % 3] ?? 0, request));
    await this.settle();
    return Promise.all(results);
  }
}

type Operation = (key: number, fresh: string) => Proposal;

/** These must never be rejected. No other operation touches `own` or `held`. */
const FREEING: Operation[] = [
  (key) => v2("DELETE", `jobs/${key}`),
  () => v2("DELETE", "jobs", 0, { recursive: true }),
  (key) => txn(remove(`q/claims/${key}`), remove(`q/items/${key}`)),
  () => leaseOp("revoke"),
  () => leaseOp("renew"),
  () => v2("PUT", "held", 6_000, { expiration: EXPIRATION }),
  () => v2("PUT", "held", 0, { refresh: true, prevExist: true, expiration: EXPIRATION }),
  () => txn(set("held", 6_000)),
  (key) => txn(remove(`own/${key}`), set(`own/${key}/done`, 5_000)),
];

/** These cannot add a byte above a limit. */
const GUARDED: Operation[] = [
  (_, fresh) => v2("PUT", fresh, 3_000),
  () => v2("POST", "log", 3_000),
  (key) => v2("PUT", `jobs/${key}`, 6_000),
  (key) => v2("PUT", `leased/${key}`, 6_000),
  (key) => v2("PUT", `jobs/${key}`, 6_000, { prevExist: false }),
  (key) => v2("PUT", `blobs/${key}`, 6_000, { prevValue: "x" }),
  (key, fresh) => txn(remove(`jobs/${key}`), set(fresh, 5_500)),
  (key, fresh) => txn(remove(`leased/${key}`), set(fresh, 5_500)),
  (key, fresh) => txn(set(`blobs/${key}`, 1), set(fresh, 5_500)),
  (key, fresh) => txn(remove("jobs"), set(fresh, 5_500 * (key + 1))),
  (_, fresh) => leaseOp("grant", fresh.slice(1).padStart(16, "0")),
];

/** These can use the allowance above a limit. */
const EXEMPT: Operation[] = [
  claim,
  (key, fresh) => txn(remove(`q/claims/${key}`), set(fresh, 1)),
  (key) => v2("PUT", `blobs/${key}`, 6_000, { prevExist: true }),
];

describe.each(["quota", "memory"] as const)("with a limit of kind %s", (kind) => {
  test.each([
    ["far above the limit does not grow", -Infinity, GUARDED, 0],
    ["near the limit overshoots by at most twice the headroom per member", 1_000, GUARDED.slice(0, -2), 0],
    ["above the limit grows by at most the allowance", -Infinity, [...GUARDED, ...EXEMPT], 256 * 1024],
  ])("usage %s, and writes that free space pass", async (_name, headroomBytes, others, growthBytes) => {
    // Near the limit, large deletes would create so much headroom that the bound says little.
    const freeing = headroomBytes === -Infinity ? FREEING : FREEING.slice(4, -1);
    const operations = [...freeing, ...others];
    const step = fc.record({
      action: fc.oneof(
        { arbitrary: fc.constant("send" as const), weight: 2 },
        fc.constantFrom("forward", "forward", "apply", "apply", "timeOut"),
      ),
      at: fc.constantFrom(...MEMBERS),
      operation: fc.constantFrom(...operations),
      key: fc.nat(KEYS.length - 1),
    });
    const property = fc.property(fc.array(step, { minLength: 150, maxLength: 150 }), async (steps) => {
      const cluster = new Members(kind, headroomBytes);
      const mustPass = [];
      for (const [position, { action, at, operation, key }] of steps.entries()) {
        if (action === "send") {
          const result = cluster.send(at, operation(key, `k${position + 1}`));
          if (freeing.includes(operation)) mustPass.push(result);
        } else await cluster[action](at);
      }
      await cluster.settle();

      const { startBytes, peakBytes, troughBytes } = cluster;
      const largestHeadroom = startBytes + headroomBytes - Math.min(startBytes, troughBytes);
      expect(peakBytes - startBytes).toBeLessThanOrEqual(growthBytes + 6 * Math.max(0, largestHeadroom));
      expect((await Promise.all(mustPass)).filter((reason) => reason !== null)).toEqual([]);
      for (const { budget } of cluster.members)
        expect(budget.quota).toMatchObject({ reserved: 0, worstCase: 0 });
    });
    await fc.assert(property, { seed: 1, numRuns: sampled(15), endOnFailure: true });
  });

  const raceWhenFull = (...requests: Proposal[]) => new Members(kind, -Infinity).race(...requests);
  const move = (from: string, to: string) => txn(remove(from), set(to, 5_500));

  test.each([
    ["the same delete", move("jobs/0", "b")],
    ["a create of the deleted key", v2("PUT", "jobs/0", 6_000, { prevExist: false })],
    ["a shrink of the deleted key", txn(set("jobs/0", 1), set("b", 5_500))],
    ["a delete of its directory", txn(remove("jobs"), set("b", 21_000))],
  ])("a move passes, and %s on another member gets no credit", async (_name, second) => {
    expect(await new Members(kind, -Infinity).race(move("jobs/0", "a"), second)).toEqual([null, kind]);
  });

  test.each([
    ["v2", () => v2("PUT", "jobs/0", 6_000)],
    ["transaction", () => txn(set("jobs/0", 6_000))],
    ["v3", () => v3("jobs/0", 6_000)],
  ])("a %s overwrite gets no credit for bytes that another member has spent", async (_name, overwrite) => {
    expect(await raceWhenFull(overwrite(), overwrite())).toEqual([null, null]);
    for (const freeing of [remove("jobs/0"), set("jobs/0", 1)])
      expect(await raceWhenFull(txn(freeing, set("a", 5_500)), overwrite())).toEqual([null, kind]);
  });

  test("a move gets no credit for a parent directory that another member deletes", async () => {
    const moveIntoJobs = () => txn(remove("own/0"), set("jobs/x", 5_900));
    const removeJobs = txn(remove("jobs"), set("a", 21_000));

    expect(await new Members(kind, -Infinity).race(moveIntoJobs())).toEqual([null]);
    expect(await new Members(kind, -Infinity).race(removeJobs, moveIntoJobs())).toEqual([null, kind]);
  });

  test("a transaction reports the failure of its own check, but never of a guard", async () => {
    const cluster = new Members(kind, -Infinity);
    const overwrite = (at: Position, exists: boolean) => {
      const check = { path: "/1/app/held", exists, value: null, modifiedIndex: null, createdIndex: null };
      const request = newTxnRequest({ checks: [check], writes: [set("held", 6_000)] });
      return cluster.members[at].proposals.propose(request, null).then((outcome) => outcome.txn.failure);
    };
    const failures = [overwrite(0, true), overwrite(1, true), overwrite(2, false)];

    await cluster.settle();

    expect(await Promise.all(failures)).toMatchObject([null, null, { part: "check", position: 0 }]);
  });

  test("a write whose guard fails is not repeated if its client has disconnected", async () => {
    const cluster = new Members(kind, -Infinity);
    const { proposals, store } = cluster.members[1];
    const client = new AbortController();
    const abandoned = proposals
      .propose(v2("PUT", "held", 0, { val: "old" }), { signal: client.signal })
      .catch((error: unknown) => error);
    client.abort();

    await cluster.race(v2("PUT", "held", 0, { val: "new" }));

    expect(store.usage.at("/1/app/held")?.value).toBe("new");
    expect(await abandoned).toEqual(cancelledError());
  });

  test("writers that replace the same directory do not starve each other", async () => {
    const cluster = new Members(kind, -Infinity);
    await cluster.race(replace(0));

    const results = await cluster.race(...Array.from({ length: 30 }, (_, round) => replace(round)));

    expect(new Set(results)).toEqual(new Set([null]));
    expect(cluster.peakBytes).toBeLessThanOrEqual(cluster.startBytes);
  });

  test("a replaced directory pays for no key outside of it that its own files do not", async () => {
    const cluster = new Members(kind, -Infinity);

    expect(await cluster.race(split("a"), split("b"), split("c"))).toEqual([null, kind, kind]);
  });

  test("a proposal that has timed out keeps its reservation until it is known to be lost", async () => {
    const cluster = new Members(kind, 10_000);
    void cluster.send(0, v2("PUT", "a", 6_000));
    cluster.timeOut(0);
    await Promise.resolve();
    const second = cluster.send(0, v2("PUT", "b", 6_000));

    cluster.members[0].outbox.shift();
    await cluster.settle();

    expect(await second).not.toBeNull();
    expect(await cluster.race(v2("PUT", "b", 6_000))).toEqual([null]);
  });

  test("a proposal that times out before it is sent releases its reservation", async () => {
    const cluster = new Members(kind, 10_000);
    cluster.hasLeader = false;
    const unsent = cluster.send(0, v2("PUT", "a", 6_000));
    cluster.timeOut(0);
    await unsent;
    cluster.hasLeader = true;

    expect(await cluster.race(v2("PUT", "b", 6_000))).toEqual([null]);
  });

  test("a claim is not exempt if its own transaction deletes the item", async () => {
    const cluster = new Members(kind, -Infinity);
    await cluster.race(v2("PUT", "q/items/0", 0));

    expect(await cluster.race(txn(remove("q/items/0"), ...claim(0).writes))).toEqual([kind]);
    expect(await cluster.race(claim(0))).toEqual([null]);
  });

  test("a claim pays for no other key while its item exists", async () => {
    const cluster = new Members(kind, -Infinity);

    expect(await cluster.race(claim(0))).toEqual([null]);
    expect(await cluster.race(txn(remove("q/claims/0"), set("a", 1)))).toEqual([kind]);
    expect(await cluster.race(txn(remove("q/claims"), set("a", 200)))).toEqual([kind]);
    expect(await cluster.race(txn(remove("q/claims/0"), remove("q/items/0"), set("a", 6_300)))).toEqual([
      null,
    ]);
  });

  test.each<[string, (round: number) => Proposal[][]]>([
    [
      "claims whose items are renamed",
      (round) => [
        [claim(round + 3)],
        [txn(remove(`q/items/${round + 3}`), set(`q/items/${round + 4}`, 5_000))],
      ],
    ],
    [
      "replacements that undo a move",
      (round) => {
        const refill = () => txn(remove("jobs"), ...KEYS.map((key) => set(`jobs/${key}`, 6_000)));
        return [
          [refill(), refill()],
          [refill(), txn(remove("jobs/0"), set(`k${round}`, 5_500)), refill()],
        ];
      },
    ],
    [
      "updates that undo a shrink",
      (round) => [
        [txn(set("blobs/0", 1), set(`k${round}`, 5_500)), v2("PUT", "blobs/0", 6_000, { prevExist: true })],
      ],
    ],
  ])("%s cannot add more than the allowance", async (_name, racesOf) => {
    const cluster = new Members(kind, -Infinity);

    for (let round = 0; round < 900; round++) for (const race of racesOf(round)) await cluster.race(...race);

    expect(cluster.peakBytes - cluster.startBytes).toBeLessThan(256 * 1024 + 6_000);
  });

  const outcomeOf = async (headroomBytes: number, request: Request) => {
    const cluster = new Members(kind, headroomBytes);
    const [{ proposals, store }] = cluster.members;
    const result = proposals.propose(request, null).catch((error: unknown) => error);
    await cluster.settle();
    const failures = Object.entries(store.stats()).filter(([name]) => name.endsWith("Fail"));
    return { result: await result, failures, node: store.get("/1/app", { recursive: true, sorted: true }) };
  };

  test("a guarded v2 write has the result and the effect of an unguarded one, whatever its conditions", async () => {
    // The first key has the index 1.
    const requests = [
      v2("PUT", "missing/key", 10, { prevExist: true }),
      v2("PUT", "jobs/0", 10, { expiration: EXPIRATION }),
    ];
    for (const key of ["jobs/0", "leased/0", "jobs"])
      for (const prevExist of [null, true, false])
        for (const prevIndex of [0, 1, 999])
          for (const prevValue of ["", text(6_000), "other"])
            requests.push(v2("PUT", key, 10, { prevExist, prevIndex, prevValue }));

    for (const request of requests)
      expect(await outcomeOf(0, request)).toEqual(await outcomeOf(1_000_000, request));
  });
});

async function responsesOf(list: (() => Proposal)[], hasGuards: boolean): Promise<unknown[]> {
  const { store, budget, outbox, proposals, applier } = memberOf(1, { nowMs: 0, hasLeader: true });
  store.featureLevel = 3;
  const responses: unknown[] = [];
  for (const request of list) {
    // With this worst case in flight, the gate measures every request, and finds that it fits.
    const extraBytes = hasGuards ? budget.quota.limit : 0;
    budget.quota.worstCase += extraBytes;
    const response = proposals.propose(request(), null).catch((error: object) => ({ ...error }));
    budget.quota.worstCase -= extraBytes;
    applier.apply([{ type: EntryType.Normal, term: 1, index: applier.index + 1, data: outbox.pop()! }]);
    responses.push(await response);
  }
  return [responses, [...store.changes.from(0)]];
}

test("random v2 and v3 writes have the same responses and events with guards as without", async () => {
  const key = fc.constantFrom("a", "b", "a/c", "d/e");
  const fields = fc.record(
    {
      prevExist: fc.boolean(),
      prevValue: fc.constantFrom(text(1), text(900)),
      dir: fc.boolean(),
      refresh: fc.boolean(),
      expiration: fc.constantFrom(EXPIRATION, 1n, -1n, -(2n ** 63n), 2n ** 63n - 1n),
    },
    { requiredKeys: [] },
  );
  const length = fc.constantFrom(0, 1, 900);
  const requests = fc.oneof(
    fc.tuple(key, length, fields).map((args) => () => v2("PUT", ...args)),
    fc.tuple(key, length, fields).map(
      ([name, size, { expiration = 0n }]) =>
        () =>
          v2("PUT", name, size, { expiration }),
    ),
    key.map((name) => () => v2("DELETE", name, 0, { recursive: true })),
    fc.tuple(key, length).map((args) => () => v3(...args)),
    fc.tuple(key, length).map(
      ([name, size]) =>
        () =>
          v3(name, size, "a/"),
    ),
  );
  const property = fc.property(fc.array(requests, { minLength: 8 }), async (list) => {
    expect(await responsesOf(list, true)).toEqual(await responsesOf(list, false));
  });
  await fc.assert(property, { numRuns: sampled(500) });
});
