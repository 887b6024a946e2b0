import { describe, expect, test } from "vitest";
import { RaftError } from "./errors.ts";
import { isKnownToEtcd2, MessageType, type Message } from "./message.ts";
import { APPEND_WORKER } from "./ready.ts";
import type { Storage } from "./storage.ts";
import type { TraceEvent } from "./trace.ts";
import { bytes, entryAt, id, message, snapshotAt, TestCluster, TestNode } from "../test/support/cluster.ts";
import { Role } from "./types.ts";

const { App, AppResp, Beat, CheckQuorum, Heartbeat, HeartbeatResp, Hup, PreVoteResp, ReadIndexResp } =
  MessageType;
const { SnapStatus, StorageAppend, StorageAppendResp, StorageApply, StorageApplyResp } = MessageType;
const { Unreachable, Vote, VoteResp } = MessageType;

test("A-31: a single node leads once its vote is durable, and commits once its entry is durable", () => {
  const node = new TestNode({ voters: ["1"] });

  node.raw.campaign();
  const election = node.raw.ready();

  expect(node.raw.role).toBe(Role.Candidate);
  expect(election.hardState).toEqual({ term: 1, vote: "1", commit: 0 });

  node.persist(election);
  node.raw.advance();
  expect(node.raw.role).toBe(Role.Leader);
  expect(node.raw.commit).toBe(0);

  node.handle();
  expect(node.raw.commit).toBe(1);
});

test("A-15: every node applies a committed proposal exactly once", () => {
  const cluster = TestCluster.of(3);
  cluster.campaign("1");

  cluster.propose("1", "x");

  for (const node of cluster.nodes.values()) {
    expect(node.applied.map((entry) => entry.data)).toEqual([null, bytes("x")]);
    expect(node.raw.commit).toBe(2);
  }
});

test("proposeBatch appends consecutive entries and broadcasts once", () => {
  const node = new TestNode().lead();
  node.drain();
  for (const from of ["2", "3"]) node.raw.step(message(AppResp, { from, to: "1", term: 1, index: 1 }));
  node.drain();

  const result = node.raw.proposeBatch(["a", "b", "c"].map(bytes));

  expect(result).toEqual({ ok: true, forwarded: false, index: 2, term: 1 });
  const sent = node.drain();
  expect(sent.map((one) => one.entries.map((entry) => entry.index))).toEqual([
    [2, 3, 4],
    [2, 3, 4],
  ]);
});

test.for([
  Hup,
  Beat,
  Unreachable,
  SnapStatus,
  CheckQuorum,
  StorageAppend,
  StorageAppendResp,
  StorageApply,
  StorageApplyResp,
])("rejects local message type %i from a peer", (type) => {
  const node = new TestNode().lead();
  const before = node.raw.status();

  expect(node.raw.step(message(type, { from: "2", to: "1" }))).toEqual({ ok: false, code: "E_LOCAL_MSG" });

  expect(node.raw.status()).toEqual(before);
});

test.for([AppResp, VoteResp, HeartbeatResp, ReadIndexResp, PreVoteResp])(
  "rejects a type %i response from a non-member",
  (type) => {
    const node = new TestNode().lead();

    const result = node.raw.step(message(type, { from: "9", to: "1", term: 9 }));

    expect(result).toEqual({ ok: false, code: "E_PEER_NOT_FOUND" });
    expect(node.raw.term).toBe(1);
  },
);

test("ignores an unknown message type", () => {
  const node = new TestNode({ term: 1 });
  const before = node.raw.status();
  const unknown: Message = Object.assign(message(App, { from: "2", to: "1", term: 1 }), { type: 99 });

  expect(node.raw.step(unknown)).toEqual({ ok: true });

  expect(node.raw.status()).toEqual(before);
});

test("accepts a storage response from the append worker", () => {
  const node = new TestNode();

  expect(node.raw.step(message(StorageAppendResp, { from: APPEND_WORKER, to: "1" }))).toEqual({ ok: true });
});

test("step reports a dropped proposal", () => {
  const node = new TestNode();
  const entries = [entryAt(0, 0, "x")];

  expect(node.raw.step(message(MessageType.Prop, { from: "2", to: "1", entries }))).toEqual({
    ok: false,
    code: "E_PROPOSAL_DROPPED",
  });
});

function failingStorage(inner: Storage, fails: () => boolean): Storage {
  const guarded = <T>(result: T): T => {
    if (fails()) throw new Error("the disk is gone");
    return result;
  };
  return {
    initialState: () => inner.initialState(),
    firstIndex: () => guarded(inner.firstIndex()),
    lastIndex: () => guarded(inner.lastIndex()),
    term: (index) => guarded(inner.term(index)),
    entries: (lo, hi, maxSizeBytes) => guarded(inner.entries(lo, hi, maxSizeBytes)),
    snapshot: () => guarded(inner.snapshot()),
  };
}

describe("fatal errors", () => {
  test("B-37: after storage throws, the node does not vote and rethrows the error on every call", () => {
    let isBroken = false;
    const node = new TestNode({ log: [1], wrap: (inner) => failingStorage(inner, () => isBroken) });
    isBroken = true;

    const vote = message(Vote, { from: "2", to: "1", term: 5, index: 9, logTerm: 4 });
    expect(() => node.raw.step(vote)).toThrow("the node has failed");
    isBroken = false;

    expect(node.raw.failure).toMatchObject({ code: "E_FATAL", cause: { message: "the disk is gone" } });
    for (const action of [
      () => node.raw.step(vote),
      () => node.raw.tick(),
      () => node.raw.propose(bytes("x")),
      () => node.raw.hasReady(),
      () => node.raw.ready(),
      () => node.raw.campaign(),
    ]) {
      expect(action).toThrow(node.raw.failure!);
    }
    expect(node.raw.status().vote).toBe("0");
  });

  test("J-27: fails if storage lacks entries within its range", () => {
    const node = new TestNode({
      voters: ["1", "2"],
      log: [1, 1, 1],
      wrap: (inner) => ({
        initialState: () => inner.initialState(),
        firstIndex: () => inner.firstIndex(),
        lastIndex: () => inner.lastIndex(),
        term: (index) => inner.term(index),
        entries: () => ({ reason: "unavailable" }),
        snapshot: () => inner.snapshot(),
      }),
    }).lead();

    const rejection = message(AppResp, {
      from: "2",
      to: "1",
      term: 2,
      index: 3,
      reject: true,
      rejectHint: 0,
    });
    expect(() => node.raw.step(rejection)).toThrow("storage lacks entries");
  });

  test("J-05: fails on a commit index beyond its log", () => {
    const node = new TestNode({ log: [1], term: 1 });

    expect(() => node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1, commit: 5 }))).toThrow(
      "commit 5 is above the last index 1",
    );
    expect(() => node.raw.step(message(Vote, { from: "3", to: "1", term: 9 }))).toThrow(RaftError);
  });
});

describe("J-05: a heartbeat with a commit index beyond the log", () => {
  test("is rejected as forged in the startup term after an accepted append", () => {
    const node = new TestNode({ log: [1], term: 1 });
    node.raw.step(
      message(App, { from: "2", to: "1", term: 1, index: 1, logTerm: 1, entries: [entryAt(2, 1)] }),
    );
    node.drain();

    const forged = node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1, commit: 3 }));

    expect(forged).toEqual({ ok: false, code: "E_FORGED" });
    expect(node.raw.commit).toBe(0);
  });

  test("is still fatal after a rejected append", () => {
    const node = new TestNode({ log: [1], term: 1 });
    node.raw.step(message(App, { from: "2", to: "1", term: 1, index: 5, logTerm: 1 }));
    node.drain();

    expect(() => node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1, commit: 5 }))).toThrow(
      "commit 5 is above the last index 1",
    );
  });

  test("is rejected without changing state in a later term", () => {
    const node = new TestNode({ log: [1], term: 1 });
    node.raw.step(message(App, { from: "2", to: "1", term: 2, index: 1, logTerm: 1 }));
    node.drain();
    const before = node.raw.status();

    const forged = [1, 2].map((ahead) =>
      node.raw.step(message(Heartbeat, { from: "3", to: "1", term: 1 + ahead, commit: 2 ** 40 })),
    );

    expect(forged).toEqual([
      { ok: false, code: "E_FORGED" },
      { ok: false, code: "E_FORGED" }, // also with a higher term
    ]);
    expect(node.raw.status()).toEqual(before);
    expect(node.drain()).toEqual([]);
  });

  test("stops the node from voting and campaigning if the disk may have lost the term too", () => {
    const node = new TestNode({ log: [1], term: 1 });
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 2, commit: 3 }));

    node.raw.step(message(Vote, { from: "3", to: "1", term: 3, index: 1, logTerm: 1 }));
    expect(node.drain()).toMatchObject([{ type: VoteResp, term: 3, reject: true }]);
    node.raw.campaign();
    expect(node.drain()).toEqual([]);
    expect(node.raw.term).toBe(3);
  });

  test("lets the node vote again once its log reaches that index", () => {
    const node = new TestNode({ log: [1], term: 1 });
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 2, commit: 3 }));

    const entries = [entryAt(2, 2), entryAt(3, 2)];
    node.raw.step(message(App, { from: "2", to: "1", term: 2, index: 1, logTerm: 1, entries }));
    node.drain();
    node.raw.step(message(Vote, { from: "3", to: "1", term: 3, index: 3, logTerm: 2 }));

    expect(node.drain()).toMatchObject([{ type: VoteResp, term: 3, reject: false }]);
  });

  test("is accepted if the index is exactly the end of the log", () => {
    const node = new TestNode({ log: [1, 1], term: 1 });

    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 2, commit: 2 }));

    expect(node.raw.commit).toBe(2);
  });
});

describe("M-06: an append that conflicts with a committed entry", () => {
  const entries = [entryAt(1, 1), entryAt(2, 2)];

  test("is fatal and reports both terms", () => {
    const node = new TestNode({ log: [1, 1], term: 1, commit: 2 });

    expect(() => node.raw.step(message(App, { from: "2", to: "1", term: 2, entries }))).toThrow(
      /^entry 2 conflicts with a committed entry: local term 1, leader's term 2 \(leader 2\)/,
    );
    expect(node.terms()).toEqual([1, 1]);
  });

  test("is fatal if the previous entry conflicts", () => {
    const node = new TestNode({ log: [1, 1, 1], term: 1, commit: 3 });

    expect(() => node.raw.step(message(App, { from: "2", to: "1", term: 3, index: 2, logTerm: 2 }))).toThrow(
      "local term 1, leader's term 2",
    );
  });

  test("is acknowledged with the commit index if the leader's log is known to match", () => {
    const node = new TestNode({ log: [1, 1], term: 1, commit: 2 });
    node.raw.step(message(App, { from: "2", to: "1", term: 2, index: 2, logTerm: 1 }));
    node.drain();

    node.raw.step(message(App, { from: "2", to: "1", term: 2, entries }));

    expect(node.terms()).toEqual([1, 1]);
    expect(node.drain()).toMatchObject([{ type: AppResp, index: 2, reject: false }]);
  });

  test("is ignored if its sender may be a removed member", () => {
    const node = new TestNode({ log: [1, 1], term: 1, commit: 2 });

    node.raw.step(message(App, { from: "7", to: "1", term: 2, entries }));

    expect(node.terms()).toEqual([1, 1]);
    expect(node.drain()).toEqual([]);
  });
});

describe("J-05: with onCommitRegression recover", () => {
  const setup = { onCommitRegression: "recover", voters: ["1", "2", "3"] } as const;

  test("a node that lost its log receives it again from the leader", () => {
    const cluster = TestCluster.of(3, setup);
    cluster.campaign("1");
    for (let i = 0; i < 5; i++) cluster.propose("1", `${i}`);
    const term = cluster.node("1").raw.term;
    cluster.nodes.set(id("3"), new TestNode({ ...setup, id: "3", term }));

    for (let i = 0; i < 3; i++) {
      cluster.node("1").raw.tick();
      cluster.settle();
    }

    expect(cluster.node("3").terms()).toEqual(cluster.node("1").terms());
    expect(cluster.node("3").raw.commit).toBe(6);
  });

  test("a leader without the option ignores the reported loss", () => {
    const lead = new TestNode({ term: 1 }).lead();
    lead.drain();
    lead.raw.step(message(AppResp, { from: "2", to: "1", term: 2, index: 1 }));
    lead.drain();

    const loss = message(AppResp, { from: "2", to: "1", term: 2, index: 1, reject: true, rejectHint: 0 });
    lead.raw.step(loss);

    expect(lead.raw.status().progress?.[id("2")]?.match).toBe(1);
  });
});

describe("G-14: reports the invalid option", () => {
  test.for([
    ["id", { id: "0" }],
    ["id", { id: "0a" }],
    ["id", { id: "X" }],
    ["heartbeatTick", { heartbeatTick: 0 }],
    ["electionTick", { electionTick: 1 }],
    ["maxSizePerMsg", { maxSizePerMsg: -1 }],
    ["maxInflightMsgs", { maxInflightMsgs: 0 }],
    ["maxInflightBytes", { maxInflightBytes: 10, maxSizePerMsg: 11 }],
    ["maxCommittedSizePerReady", { maxCommittedSizePerReady: 0 }],
    ["maxUncommittedEntriesSize", { maxUncommittedEntriesSize: 0.5 }],
    ["applied", { applied: 3 }],
    ["readOnly", { readOnly: "lease", checkQuorum: false }],
    ["leaseTicks", { readOnly: "lease", checkQuorum: true, leaseTicks: 9 }],
    ["leaseTicks", { readOnly: "lease", checkQuorum: true, leaseTicks: 0 }],
    ["leaseTicks", { readOnly: "lease", checkQuorum: true, electionTick: 2 }],
  ] as const)("%s in %o", ([option, setup]) => {
    let error: unknown = null;
    try {
      expect(new TestNode({ ...setup })).toBeNull();
    } catch (thrown) {
      error = thrown;
    }

    expect(error).toMatchObject({ code: "E_CONFIG", details: { option } });
  });
});

describe("in etcd2 mode", () => {
  test("isKnownToEtcd2 rejects every type after CheckQuorum", () => {
    const unknown = Object.values(MessageType).filter((type) => !isKnownToEtcd2(type));

    expect(unknown).toEqual([13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23]);
  });

  test("PreVote and the vote lease are off until the mode changes", () => {
    const node = new TestNode({ compat: "etcd2", preVote: true, checkQuorum: true, term: 1 });
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
    node.drain();

    node.raw.step(message(Vote, { from: "3", to: "1", term: 2 }));
    expect(node.drain()).toMatchObject([{ type: VoteResp, reject: false }]);
    node.raw.campaign();
    expect(node.raw.role).toBe(Role.Candidate);

    node.raw.setCompat("modern");
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 3 }));
    node.raw.campaign();
    expect(node.raw.role).toBe(Role.PreCandidate);

    node.raw.setCompat("etcd2");
    expect(node.raw.role).toBe(Role.Follower);
  });

  test("transfers are ignored, and a snapshot without this node is installed", () => {
    const lead = new TestNode({ compat: "etcd2" }).lead();
    lead.raw.transferLeader(id("2"));
    expect(lead.raw.status().transferee).toBe("0");

    lead.raw.setCompat("modern");
    lead.raw.transferLeader(id("2"));
    expect(lead.raw.status().transferee).toBe("2");
    lead.raw.setCompat("etcd2");
    expect(lead.raw.status().transferee).toBe("0");

    const node = new TestNode({ id: "4", voters: [], compat: "etcd2" });
    node.raw.step(
      message(MessageType.Snap, { from: "1", to: "4", term: 1, snapshot: snapshotAt(5, 1, ["1"]) }),
    );
    expect(node.raw.status().lastIndex).toBe(5);
  });
});

test("entries returns a range of the log and throws outside it", () => {
  const node = new TestNode({ voters: ["1"], log: [1, 1] }).lead();

  expect(node.raw.entries(1, 3).map((entry) => entry.term)).toEqual([1, 1]);

  node.drain();
  node.storage.compact(1);
  expect(() => node.raw.entries(1, 2)).toThrow("entry 1 was compacted");
  expect(() => node.raw.entries(2, 9)).toThrow("the last is 3");
});

test("traces every transition in order", () => {
  const seen: string[] = [];
  const node = new TestNode({ voters: ["1"], trace: (event) => seen.push(event.t) });
  seen.length = 0;

  node.raw.campaign();
  node.drain();

  expect(seen.filter((kind) => kind !== "recv" && kind !== "send")).toEqual([
    "term",
    "vote",
    "role",
    "term",
    "vote",
    "role",
    "append",
    "commit",
    "apply",
  ]);
});

describe("malformed messages do not change the log", () => {
  const joined = { ...snapshotAt(9, 1, ["1"]).meta.confState, learners: [id("1")] };
  test.for([
    [
      "entries that do not follow the previous index",
      App,
      { index: 1, logTerm: 1, entries: [entryAt(3, 1)] },
    ],
    ["entries with a gap", App, { index: 1, logTerm: 1, entries: [entryAt(2, 1), entryAt(4, 1)] }],
    ["an append without a term", App, { term: 0, index: 1, logTerm: 1, entries: [entryAt(2, 1)] }],
    [
      "a snapshot with an inconsistent configuration",
      MessageType.Snap,
      { snapshot: { meta: { index: 9, term: 1, confState: joined }, data: null } },
    ],
  ] as const)("%s", ([, type, fields]) => {
    const node = new TestNode({ log: [1], term: 1 });

    node.raw.step(message(type, { from: "2", to: "1", term: 1, ...fields }));

    expect(node.raw.status()).toMatchObject({ lastIndex: 1, term: 1, commit: 0 });
    expect(node.raw.failure).toBeNull();
  });

  test.for([
    ["an acknowledgement beyond the log", { index: 99 }],
    ["an acknowledgement without a term", { index: 1, term: 0 }],
  ] as const)("%s", ([, fields]) => {
    const node = new TestNode().lead();
    node.drain();

    node.raw.step(message(AppResp, { from: "2", to: "1", term: 1, ...fields }));

    expect(node.raw.status().progress?.[id("2")]?.match).toBe(0);
    expect(node.raw.commit).toBe(0);
  });
});

test("fails if the last entry's term exceeds the node's term", () => {
  const node = new TestNode({ log: [3], term: 3 });
  node.storage.append([entryAt(2, 5)]);

  expect(() => node.raw.tick()).toThrow("at least that of the last entry");
});

test("traces a truncation before the append that caused it", () => {
  const seen: TraceEvent[] = [];
  const node = new TestNode({ log: [1, 1, 1], term: 1, trace: (event) => seen.push(event) });

  const entries = [entryAt(2, 1), entryAt(3, 2), entryAt(4, 2)];
  node.raw.step(message(App, { from: "2", to: "1", term: 2, index: 1, logTerm: 1, commit: 2, entries }));

  expect(seen.slice(seen.findIndex((event) => event.t === "truncate"))).toMatchObject([
    { t: "truncate", from: 3 },
    { t: "append", from: 3, through: 4 },
    { t: "commit", commit: 2 },
    { t: "send" },
  ]);
});
