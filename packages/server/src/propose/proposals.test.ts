import { describe, expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { ListenerClosingError } from "@kv/rafthttp/http";
import { StoreEvent } from "@kv/store";
import { gateOf } from "../../test/support/admission-gate.ts";
import { IdGenerator } from "./id-generator.ts";
import { Proposals, type ProposalsDeps } from "./proposals.ts";
import { decodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest } from "../entries/v2/request.ts";
import { resultOf } from "../api/server-api.ts";
import { decodeTxnRequest } from "../entries/txn/txn-codec.ts";
import { newTxnRequest } from "../entries/txn/txn-request.ts";

type Outcome = ReturnType<ProposalsDeps["submit"]>;

function proposalsOn(
  start: Outcome,
  memory: Pick<ProposalsDeps, "admission"> = {},
  clockBehindMs: () => number = () => 0,
): {
  readonly proposals: Proposals;
  readonly submitted: Uint8Array[];
  become: (next: Outcome) => void;
  inTerm: (next: number) => void;
  advance: (ms: number) => void;
  endIteration: () => void;
} {
  let outcome = start;
  let nowMs = 0;
  let term = 1;
  const submitted: Uint8Array[] = [];
  const deferred: (() => void)[] = [];
  const proposals = new Proposals({
    ids: new IdGenerator(parseNodeId("1"), 0),
    timeoutMs: 7_000,
    now: () => nowMs,
    submit: (data) => {
      if (outcome === "ok") submitted.push(data);
      return outcome;
    },
    term: () => term,
    defer: (callback) => deferred.push(callback),
    timeoutCause: (startMs) => `began at ${startMs}`,
    ...memory,
    clockBehindMs,
  });
  return {
    proposals,
    submitted,
    become: (next) => {
      outcome = next;
    },
    inTerm: (next) => {
      term = next;
    },
    advance: (ms) => {
      nowMs += ms;
    },
    endIteration: () => {
      for (const callback of deferred.splice(0)) callback();
    },
  };
}

const anEvent = new StoreEvent(
  "get",
  {
    key: "/1/a",
    value: "",
    dir: false,
    expiration: null,
    ttl: 0,
    nodes: null,
    modifiedIndex: 1,
    createdIndex: 1,
  },
  null,
  1,
  { refresh: false },
);

test("submits a proposal once a leader is known", async () => {
  const { proposals, submitted, become } = proposalsOn("dropped");
  const response = proposals.propose(newRequest("PUT", "/1/a"), null);
  expect(submitted).toHaveLength(0);

  become("ok");
  proposals.leaderKnown();
  proposals.leaderKnown();

  expect(submitted).toHaveLength(1);
  proposals.waiting.take(1)?.resolve(resultOf(anEvent));
  expect((await response).event).toBe(anEvent);
});

test.each([
  ["as far behind as clocks may be", 1_000, 0n],
  ["an hour behind", 3_600_000, 3_600_000_000_000n],
])("preserves the TTL with a clock that is %s", (_what, behindMs, laterNanos) => {
  const { proposals, submitted } = proposalsOn("ok", undefined, () => behindMs);
  const request = newRequest("PUT", "/1/a");
  request.expiration = 1_790_000_000_000_000_000n;

  void proposals.propose(request, null);
  void proposals.propose(request, null);
  void proposals.propose(newRequest("PUT", "/1/b"), null);

  const until = submitted.map((data) => decodeRequest(data)?.expiration);
  const expected = request.expiration + laterNanos;
  expect(until).toStrictEqual([expected, expected, 0n]);
  expect(request.expiration).toBe(1_790_000_000_000_000_000n);
});

test("does not submit a proposal that has timed out", async () => {
  const { proposals, submitted, become, advance } = proposalsOn("dropped");
  const response = proposals.propose(newRequest("PUT", "/1/a"), null);
  const noted = expect(response).rejects.toMatchObject({ errorCode: 300, etcdCause: "began at 0" });
  advance(7_000);
  proposals.sweep();
  await noted;

  become("ok");
  proposals.leaderKnown();

  expect(submitted).toHaveLength(0);
});

test("does not retry a write whose client has disconnected", async () => {
  const { proposals, submitted, become, inTerm, endIteration } = proposalsOn("ok");
  const client = new AbortController();
  const lost = proposals.propose(newRequest("PUT", "/1/lost"), client);
  void proposals.propose(newRequest("PUT", "/1/stays"), new AbortController());
  void proposals.propose(newRequest("QGET", "/1/shared"), client);
  void proposals.propose(newRequest("QGET", "/1/shared"), new AbortController());
  endIteration();
  become("dropped");
  const unsent = proposals.propose(newRequest("PUT", "/1/owed"), client);
  submitted.length = 0;

  client.abort();
  become("ok");
  inTerm(2);
  proposals.leaderKnown();
  proposals.termBegan(2);

  expect(pathsOf(submitted)).toStrictEqual(["/1/stays", "/1/shared"]);
  await expect(lost).rejects.toMatchObject({ errorCode: 300 });
  await expect(unsent).rejects.toMatchObject({ errorCode: 300 });
});

test("still proposes a waiting write during shutdown", () => {
  const { proposals, submitted, become } = proposalsOn("dropped");
  const client = new AbortController();
  void proposals.propose(newRequest("PUT", "/1/a"), client);

  client.abort(new ListenerClosingError());
  become("ok");
  proposals.leaderKnown();

  expect(pathsOf(submitted)).toStrictEqual(["/1/a"]);
});

test("proposes a write received during a process pause only if its client is still connected", async () => {
  const { proposals, submitted, advance, endIteration } = proposalsOn("ok");
  const [gone, stays, prompt] = [new AbortController(), new AbortController(), new AbortController()];
  advance(2_000);
  const cancelled = proposals.propose(newRequest("PUT", "/1/given-up"), gone);
  void proposals.propose(newRequest("PUT", "/1/stays"), stays);
  endIteration();
  expect(submitted).toHaveLength(0);

  proposals.sweep();
  const readLater = proposals.propose(newRequest("PUT", "/1/read-later"), gone);
  gone.abort();
  endIteration();
  endIteration();
  proposals.sweep();
  void proposals.propose(newRequest("PUT", "/1/prompt"), prompt);

  expect(pathsOf(submitted)).toStrictEqual(["/1/stays", "/1/prompt"]);
  await expect(cancelled).rejects.toMatchObject({ errorCode: 300 });
  await expect(readLater).rejects.toMatchObject({ errorCode: 300 });
});

test.each<[Outcome, string]>([
  ["busy", "etcdserver: too many requests are waiting"],
  ["stopped", "etcdserver: server stopped"],
])("rejects immediately if the driver is %s", async (outcome, cause) => {
  const { proposals } = proposalsOn(outcome);

  await expect(proposals.propose(newRequest("PUT", "/1/a"), null)).rejects.toMatchObject({
    etcdCause: cause,
  });
  expect(proposals.waiting.size).toBe(0);
});

const pathsOf = (submitted: Uint8Array[]): unknown[] =>
  submitted.splice(0).map((data) => decodeRequest(data)?.path);

function fullMemory(): Pick<ProposalsDeps, "admission"> {
  const { store, gate, budget } = gateOf();
  budget.quota.limit = 0;
  return { admission: { store, gate: () => gate } };
}

test("rejects key writes but allows cluster and auth writes when memory is full", async () => {
  const { proposals, submitted } = proposalsOn("ok", fullMemory());
  const rejected = expect(proposals.propose(newRequest("PUT", "/1/2/a"), null)).rejects.toMatchObject({
    etcdCause: expect.stringContaining("nearly full"),
  });

  for (const path of ["/0/version", "/2", "/2/enabled"])
    void proposals.propose(newRequest("PUT", path), null);

  await rejected;
  expect(pathsOf(submitted)).toEqual(["/0/version", "/2", "/2/enabled"]);
});

test("rejects sets and grants but allows deletes, renewals and revocations when memory is full", async () => {
  const { proposals, submitted } = proposalsOn("ok", fullMemory());
  const fields = { path: "/1/a", value: "", ttl: 0, lease: "0".repeat(16), owner: null, recursive: false };
  const requests = [
    ...(["set", "append", "delete"] as const).map((op) => newTxnRequest({ writes: [{ ...fields, op }] })),
    ...(["grant", "renew", "revoke"] as const).map((op) => newTxnRequest({ leaseOps: [{ ...fields, op }] })),
  ];

  const settled = Promise.allSettled(requests.map((request) => proposals.propose(request, null)));
  proposals.stop();
  await settled;

  const entries = submitted.map(decodeTxnRequest);
  expect(entries.map((txn) => (txn?.writes[0] ?? txn?.leaseOps[0])?.op)).toEqual([
    "delete",
    "renew",
    "revoke",
  ]);
});

describe("when the leader is lost", () => {
  test("retries lost proposals only after an entry of a later term is applied", () => {
    const { proposals, submitted, inTerm } = proposalsOn("ok");
    for (const path of ["/1/a", "/1/b", "/1/c"]) void proposals.propose(newRequest("PUT", path), null);
    submitted.length = 0;

    inTerm(2);
    proposals.leaderKnown();
    void proposals.propose(newRequest("PUT", "/1/of-the-new-term"), null);
    expect(pathsOf(submitted)).toEqual(["/1/of-the-new-term"]); // the others may be in the new leader's log
    proposals.take(1); // one of them was
    proposals.termBegan(2);

    expect(pathsOf(submitted)).toEqual(["/1/b", "/1/c"]);
    proposals.termBegan(2);
    expect(submitted).toHaveLength(0);
  });

  test("resubmits returned proposals on the next sweep", () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    for (const path of ["/1/a", "/1/b"]) void proposals.propose(newRequest("PUT", path), null);

    proposals.returned(submitted.splice(0, 1));
    submitted.length = 0;
    proposals.sweep();
    proposals.sweep();
    endIteration();

    expect(pathsOf(submitted)).toEqual(["/1/a"]);
  });

  test("never retries a proposal that a snapshot may contain", () => {
    const { proposals, submitted, inTerm } = proposalsOn("ok");
    void proposals.propose(newRequest("PUT", "/1/a"), null);
    inTerm(3);
    void proposals.propose(newRequest("PUT", "/1/b"), null);
    submitted.length = 0;

    proposals.replacedThrough(2);
    proposals.termBegan(4);

    expect(pathsOf(submitted)).toEqual(["/1/b"]);
  });

  test("submits an unsent proposal after a snapshot", () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    for (const path of ["/1/a", "/1/b"]) void proposals.propose(newRequest("PUT", path), null);
    proposals.returned(submitted.splice(0, 1));
    submitted.length = 0;

    proposals.replacedThrough(2);
    proposals.sweep();
    endIteration();

    expect(pathsOf(submitted)).toEqual(["/1/a"]);
  });

  test("retries later if the driver is busy", () => {
    const { proposals, submitted, become, inTerm, endIteration } = proposalsOn("ok");
    for (const path of ["/1/a", "/1/b"]) void proposals.propose(newRequest("PUT", path), null);
    submitted.length = 0;
    inTerm(2);

    become("busy");
    proposals.termBegan(2);
    become("ok");
    proposals.sweep();
    endIteration();

    expect(pathsOf(submitted)).toEqual(["/1/a", "/1/b"]);
    expect(proposals.waiting.size).toBe(2);
  });
});

test("does not count timeouts of internal requests as failures", async () => {
  const { proposals, advance } = proposalsOn("ok");
  const responses = ["/0/members/1/attributes", "/1/a"].map((path) =>
    proposals.propose(newRequest("PUT", path), null),
  );
  const noted = Promise.all(
    responses.map((response) => expect(response).rejects.toMatchObject({ etcdCause: "began at 0" })),
  );

  advance(7_000);
  proposals.sweep();

  await noted;
  expect(proposals.failedCount).toBe(1);
});

describe("quorum reads", () => {
  test("share one entry per event-loop iteration", () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    for (const path of ["/1/a", "/1/b", "/1/c"]) void proposals.propose(newRequest("QGET", path), null);
    expect(submitted).toHaveLength(0);

    endIteration();
    void proposals.propose(newRequest("QGET", "/1/d"), null);
    endIteration();

    expect(submitted.map((data) => decodeRequest(data)?.path)).toEqual(["/1/a", "/1/d"]);
    const shared = proposals.take(1);
    expect(shared?.value).toMatchObject({ path: "/1/a" });
    expect(shared?.joined).toMatchObject([{ value: { path: "/1/b" } }, { value: { path: "/1/c" } }]);
    expect(proposals.take(2)?.joined).toBeNull();
  });

  test("do not join a submitted entry, which could miss later writes", () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    void proposals.propose(newRequest("QGET", "/1/a"), null);
    endIteration();
    void proposals.propose(newRequest("PUT", "/1/a"), null);

    void proposals.propose(newRequest("QGET", "/1/a"), null);
    endIteration();

    expect(submitted.map((data) => decodeRequest(data)?.method)).toEqual(["QGET", "PUT", "QGET"]);
  });

  test("time out together and are all counted", async () => {
    const { proposals, endIteration, advance } = proposalsOn("ok");
    const responses = ["/1/a", "/1/b"].map((path) => proposals.propose(newRequest("QGET", path), null));
    endIteration();
    expect(proposals.waiting.size).toBe(2);
    const noted = Promise.all(
      responses.map((response) => expect(response).rejects.toMatchObject({ etcdCause: "began at 0" })),
    );

    advance(7_000);
    proposals.sweep();

    await noted;
    expect(proposals.failedCount).toBe(2);
    expect(proposals.waiting.size).toBe(0);
  });

  test("do not join an entry that has timed out", () => {
    const { proposals, submitted, endIteration, advance } = proposalsOn("ok");
    proposals.propose(newRequest("QGET", "/1/a"), null).catch(() => undefined);
    advance(7_000); // the process was paused
    proposals.sweep();

    void proposals.propose(newRequest("QGET", "/1/b"), null);
    endIteration();

    expect(submitted.map((data) => decodeRequest(data)?.path)).toEqual(["/1/b"]);
  });

  test("are rejected together by a busy driver", async () => {
    const { proposals, endIteration } = proposalsOn("busy");
    const responses = ["/1/a", "/1/b"].map((path) => proposals.propose(newRequest("QGET", path), null));
    const noted = Promise.all(
      responses.map((response) =>
        expect(response).rejects.toMatchObject({ etcdCause: expect.stringContaining("too many requests") }),
      ),
    );

    endIteration();

    await noted;
  });

  test("are not submitted if the member stops first", async () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    const noted = expect(proposals.propose(newRequest("QGET", "/1/a"), null)).rejects.toMatchObject({
      etcdCause: "etcdserver: server stopped",
    });

    proposals.stop();
    endIteration();

    await noted;
    expect(submitted).toHaveLength(0);
  });
});

describe("when a connection to the leader breaks", () => {
  test("retries lost proposals only after a later sentinel is applied", () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    for (const path of ["/1/a", "/1/b", "/1/c"]) void proposals.propose(newRequest("PUT", path), null);
    submitted.length = 0;

    proposals.onLeaderReconnected();
    const [sentinel] = submitted.splice(0).map((data) => decodeRequest(data));
    void proposals.propose(newRequest("PUT", "/1/behind-the-sentinel"), null);
    expect(sentinel).toMatchObject({ method: "SYNC", time: 0n });
    expect(pathsOf(submitted)).toEqual(["/1/behind-the-sentinel"]);
    proposals.take(2); // one of them was not lost
    endIteration();
    expect(submitted).toHaveLength(0);
    proposals.take(sentinel?.idLow ?? 0);
    endIteration();

    expect(pathsOf(submitted)).toEqual(["/1/a", "/1/c"]);
    proposals.take(sentinel?.idLow ?? 0);
    endIteration();
    expect(submitted).toHaveLength(0);
  });

  test("does not retry a proposal that was resent after the sentinel", () => {
    const { proposals, submitted, endIteration } = proposalsOn("ok");
    void proposals.propose(newRequest("PUT", "/1/a"), null);
    const first = submitted.splice(0);

    proposals.onLeaderReconnected();
    const [sentinel] = submitted.splice(0).map((data) => decodeRequest(data));
    proposals.returned(first);
    proposals.sweep();
    endIteration();
    expect(pathsOf(submitted)).toEqual(["/1/a"]);
    proposals.take(sentinel?.idLow ?? 0);
    endIteration();

    expect(submitted).toHaveLength(0);
  });

  test("retries an out-of-order proposal only when the term ends", () => {
    const { proposals, submitted, endIteration, inTerm } = proposalsOn("ok");
    void proposals.propose(newRequest("PUT", "/1/a"), null);
    for (const data of submitted.splice(0)) proposals.sentOutOfOrder(data);
    proposals.onLeaderReconnected();
    expect(submitted).toHaveLength(0); // no proposal needs a sentinel

    void proposals.propose(newRequest("PUT", "/1/b"), null);
    submitted.length = 0;
    proposals.onLeaderReconnected();
    const [sentinel = new Uint8Array()] = submitted.splice(0);
    proposals.sentOutOfOrder(sentinel);
    proposals.take(decodeRequest(sentinel)?.idLow ?? 0);
    endIteration();
    expect(submitted).toHaveLength(0);

    inTerm(2);
    proposals.termBegan(2);
    expect(pathsOf(submitted)).toEqual(["/1/a", "/1/b"]);
  });

  test("sends no sentinel if nothing is pending", () => {
    const { proposals, submitted } = proposalsOn("ok");

    proposals.onLeaderReconnected();

    expect(submitted).toHaveLength(0);
  });
});

describe("if no proposal is applied", () => {
  test("a sentinel finds the request that the leader dropped, and it is proposed again", () => {
    const { proposals, submitted, advance, endIteration } = proposalsOn("ok");
    void proposals.propose(newRequest("PUT", "/1/a"), null);
    submitted.length = 0;

    advance(500);
    proposals.sweep();
    proposals.sweep();
    const sentinels = submitted.splice(0).map((data) => decodeRequest(data));
    expect(sentinels).toMatchObject([{ method: "SYNC", time: 0n }]);
    proposals.take(sentinels[0]?.idLow ?? 0);
    endIteration();

    expect(pathsOf(submitted)).toEqual(["/1/a"]);
  });

  test("the member stays stalled after the request times out, until a probe is applied", async () => {
    const { proposals, submitted, advance } = proposalsOn("ok");
    const response = proposals.propose(newRequest("PUT", "/1/a"), null);
    advance(7_000);
    proposals.sweep();
    await expect(response).rejects.toMatchObject({ errorCode: 300 });
    submitted.length = 0;

    advance(500);
    proposals.sweep();
    expect(proposals.stalledMs).toBe(7_500);
    proposals.take(decodeRequest(submitted.pop() ?? new Uint8Array())?.idLow ?? 0);
    advance(60_000);
    proposals.sweep();

    expect([proposals.stalledMs, submitted]).toEqual([0, []]);
  });
});
