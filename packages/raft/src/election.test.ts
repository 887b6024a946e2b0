// Elections, PreVote, vote leases and disruptive nodes (group D of raft-tests.md).

import { describe, expect, test } from "vitest";
import { MessageType } from "./message.ts";
import { EMPTY_CONF_STATE, EntryType, NONE, Role, type Entry } from "./types.ts";
import { encodeConfChange, encodeConfChangeV2 } from "./codec/index.ts";
import {
  entriesOf,
  entryAt,
  id,
  message,
  pseudoRandom,
  snapshotAt,
  TestCluster,
  TestNode,
  TestStorage,
  type NodeSetup,
} from "../test/support/cluster.ts";

const { App, AppResp, Heartbeat, PreVote, PreVoteResp, Vote, VoteResp, TimeoutNow } = MessageType;

function ticksUntilCampaign(node: TestNode): number {
  const { term } = node.raw;
  let ticks = 0;
  for (; node.raw.term === term; ticks++) node.raw.tick();
  return ticks;
}

function leaders(cluster: TestCluster): string[] {
  return [...cluster.nodes.values()].filter((node) => node.raw.role === Role.Leader).map((node) => node.id);
}

/**
 * Ticks all connected nodes until one leads, for at most ten election timeouts by default. Returns the
 * leader's ID.
 */
function awaitLeader(cluster: TestCluster, ticks = 100): string {
  for (let tick = 0; tick < ticks; tick++) {
    for (const node of cluster.nodes.values()) if (!cluster.isDown(node.id)) node.raw.tick();
    cluster.settle();
    const [leader] = leaders(cluster).filter((one) => !cluster.isDown(id(one)));
    if (leader !== undefined) return leader;
  }
  return "none";
}

function campaign(node: TestNode): TestNode {
  node.raw.campaign();
  return node;
}

function preCandidate(setup: NodeSetup = {}): TestNode {
  const node = new TestNode({ preVote: true, term: 1, ...setup });
  node.raw.campaign();
  node.drain();
  return node;
}

function learner(): TestNode {
  const node = new TestNode({ voters: ["2", "3"], learners: ["1"], term: 1 });
  node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
  node.drain();
  return node;
}

describe.for([false, true])("with preVote %s", (preVote) => {
  test("D-01: each node can be elected in turn, and the logs converge", () => {
    const cluster = TestCluster.of(3, { preVote });

    for (const one of ["1", "2", "3", "1"]) {
      cluster.campaign(one);
      expect(cluster.node(one).raw.role).toBe(Role.Leader);
      cluster.node(one).raw.tick();
      cluster.settle();
    }

    const logs = [...cluster.nodes.values()].map((node) => node.terms());
    expect(logs[1]).toEqual(logs[0]);
    expect(logs[2]).toEqual(logs[0]);
  });

  test("D-02: a node with a stale log loses, and an up-to-date node then wins", () => {
    const setup = { voters: ["1", "2", "3"], preVote, term: 1 };
    const cluster = new TestCluster([
      new TestNode({ ...setup, id: "1", log: [1] }),
      new TestNode({ ...setup, id: "2", log: [1, 1] }),
      new TestNode({ ...setup, id: "3", log: [1, 1] }),
    ]);

    cluster.campaign("1");
    expect(leaders(cluster)).toEqual([]);

    cluster.campaign("2");
    expect(leaders(cluster)).toEqual(["2"]);
  });

  test("D-26: a single node elects itself and never steps down", () => {
    const node = new TestNode({ voters: ["1"], preVote, checkQuorum: true });

    node.raw.tick(10);
    node.drain();
    node.raw.tick(100);
    node.drain();

    expect(node.raw.role).toBe(Role.Leader);
  });
});

test("D-03: a new leader overwrites uncommitted entries from a later term", () => {
  const setup = { voters: ["1", "2", "3", "4", "5"] };
  const cluster = new TestCluster([
    new TestNode({ ...setup, id: "1", log: [1], term: 1 }),
    new TestNode({ ...setup, id: "2", log: [1], term: 1 }),
    new TestNode({ ...setup, id: "3", log: [2], term: 2 }),
    new TestNode({ ...setup, id: "4", term: 2, vote: "3" }),
    new TestNode({ ...setup, id: "5", term: 2, vote: "3" }),
  ]);

  cluster.campaign("1");
  expect([cluster.node("1").raw.role, cluster.node("1").raw.term]).toEqual([Role.Follower, 2]);
  cluster.campaign("1");

  expect(leaders(cluster)).toEqual(["1"]);
  for (const node of cluster.nodes.values()) expect(node.terms()).toEqual([1, 3]);
});

test.each([
  ["stale", 1],
  ["current", 5],
])("a candidate yields to a member added while it was down that requests votes in a %s term", (_, term) => {
  const cluster = new TestCluster([
    new TestNode({ id: "1", voters: ["1", "2", "3"], log: [1], term: 5 }), // 4 replaced 2, and 3 is down
    new TestNode({ id: "4", voters: ["1", "3", "4"], log: [1], term }),
  ]);
  cluster.campaign("1");
  cluster.campaign("4");
  expect([leaders(cluster), cluster.node("4").raw.term]).toEqual([[], 6]);

  for (let tick = 0; tick < 10; tick++) {
    for (const node of cluster.nodes.values()) node.raw.tick();
    cluster.settle();
  }

  expect(leaders(cluster)).toEqual(["4"]);
});

describe("D-04: grants a higher-term vote request in any role", () => {
  test.for([
    ["follower", (node: TestNode) => node],
    ["pre-candidate", (node: TestNode) => campaign(node)],
    ["candidate", (node: TestNode) => campaign(node)],
    ["leader", (node: TestNode) => node.lead()],
  ] as const)("%s", ([role, prepare]) => {
    const node = prepare(new TestNode({ preVote: role === "pre-candidate", term: 1 }));
    node.drain();

    node.raw.step(message(Vote, { from: "2", to: "1", term: 9, index: 9, logTerm: 8 }));

    expect([node.raw.role, node.raw.term, node.raw.status().vote]).toEqual([Role.Follower, 9, "2"]);
    expect(node.drain()).toMatchObject([{ type: VoteResp, to: "2", reject: false, term: 9 }]);
  });
});

test.for([
  [5, 10, false],
  [10, 10, true],
  [12, 13, false],
  [13, 13, true],
  [20, 19, true],
] as const)(
  "D-05: after %i ticks with a timeout of %i, the node campaigns: %s",
  ([ticks, timeout, campaigns]) => {
    const node = new TestNode();
    node.raw.setRandomizedElectionTimeout(timeout);

    node.raw.tick(ticks);

    expect(node.raw.role === Role.Candidate).toBe(campaigns);
  },
);

test("D-06: a candidate that times out campaigns again in the next term", () => {
  const node = new TestNode();
  node.raw.tick(10);
  node.drain();
  node.raw.step(message(VoteResp, { from: "2", to: "1", term: 1, reject: true }));

  node.raw.tick(10);

  expect(node.raw.term).toBe(2);
  expect(node.raw.status().votes).toEqual({});
  expect(node.drain().map((one) => [one.type, one.term])).toEqual([
    [Vote, 2],
    [Vote, 2],
  ]);
});

test("D-07: ignores votes from an older term and votes for a non-candidate", () => {
  const node = new TestNode({ term: 4 });
  node.raw.step(message(VoteResp, { from: "2", to: "1", term: 4 }));
  expect(node.raw.role).toBe(Role.Follower);
  node.raw.campaign();
  node.drain();

  node.raw.step(message(VoteResp, { from: "2", to: "1", term: 4 }));
  expect(node.raw.role).toBe(Role.Candidate);

  node.raw.step(message(VoteResp, { from: "2", to: "1", term: 5 }));
  node.raw.step(message(VoteResp, { from: "3", to: "1", term: 5, reject: true }));
  expect(node.raw.role).toBe(Role.Leader);
});

test("D-08: a vote survives a restart", () => {
  const node = new TestNode({ term: 4 });
  node.raw.step(message(Vote, { from: "2", to: "1", term: 5 }));
  node.drain();
  const { hardState } = node.storage.initialState();

  const restarted = new TestNode({ term: hardState.term, vote: hardState.vote });
  restarted.raw.step(message(Vote, { from: "3", to: "1", term: 5 }));

  expect(restarted.drain()).toMatchObject([{ type: VoteResp, to: "3", reject: true }]);
});

describe("checkQuorum", () => {
  test.for([
    [["1", "2", "3"], [], false],
    [["1", "2", "3"], ["2"], true],
    [["1", "2", "3", "4", "5"], ["2"], false],
    [["1", "2", "3", "4", "5"], ["2", "3"], true],
  ] as const)(
    "D-09, D-10: the leader of %o with responses from %o stays leader: %s",
    ([voters, heard, stays]) => {
      const node = new TestNode({ voters, checkQuorum: true }).lead();
      for (const from of heard) node.raw.step(message(AppResp, { from, to: "1", term: 1, index: 1 }));

      node.raw.tick(10);

      expect([node.raw.role, node.raw.term]).toEqual([stays ? Role.Leader : Role.Follower, 1]);
      expect(node.raw.lead).toBe(stays ? "1" : "0");
    },
  );

  test("D-11: a follower ignores vote requests until its vote lease expires", () => {
    const node = new TestNode({ checkQuorum: true, term: 1 });
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
    node.raw.setRandomizedElectionTimeout(19);
    node.drain();
    const vote = message(Vote, { from: "3", to: "1", term: 2 });

    node.raw.tick(9);
    node.raw.step(vote);
    expect([node.drain(), node.raw.term]).toEqual([[], 1]);

    node.raw.tick(1);
    node.raw.step(vote);
    expect(node.drain()).toMatchObject([{ type: VoteResp, reject: false, term: 2 }]);
  });

  test("D-11: in etcd2 mode, a follower has no vote lease and campaigns without PreVote", () => {
    const node = new TestNode({ checkQuorum: true, preVote: true, compat: "etcd2", term: 1 });
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
    node.drain();

    node.raw.step(message(Vote, { from: "3", to: "1", term: 2 }));
    expect(node.drain()).toMatchObject([{ type: VoteResp, reject: false, term: 2 }]);

    node.raw.campaign();
    expect(node.drain().map(({ type }) => type)).toEqual([Vote, Vote]);
  });

  test("a leader that stepped down is re-elected by a follower whose lease has not expired", () => {
    const setup = { voters: ["1", "2"], checkQuorum: true, preVote: true, exemptLeaderFromLease: true };
    const cluster = new TestCluster([
      new TestNode({ ...setup, id: "1" }),
      new TestNode({ ...setup, id: "2", electionTick: 500 }),
    ]);
    cluster.campaign("1");
    cluster.isolate("2");
    cluster.node("1").raw.tick(20);
    cluster.settle();
    expect([leaders(cluster), cluster.node("2").raw.lead]).toEqual([[], "1"]);

    cluster.heal();
    cluster.campaign("1");

    expect(leaders(cluster)).toEqual(["1"]);
  });

  test("D-12: a leader with an active quorum ignores a higher-term vote request", () => {
    const node = new TestNode({ checkQuorum: true }).lead();
    node.drain();

    node.raw.step(message(Vote, { from: "2", to: "1", term: 5 }));

    expect([node.raw.role, node.raw.term, node.drain()]).toEqual([Role.Leader, 1, []]);
  });

  test("D-13: a candidate stuck at a higher term rejoins by deposing the leader", () => {
    const cluster = TestCluster.of(3, { checkQuorum: true });
    cluster.campaign("1");
    cluster.isolate("3");
    cluster.node("3").raw.tick(20);
    cluster.settle();
    expect(cluster.node("3").raw.term).toBeGreaterThan(1);

    cluster.heal();
    cluster.node("1").raw.tick();
    cluster.settle();
    expect(cluster.node("1").raw.role).toBe(Role.Follower);
    const leader = awaitLeader(cluster);

    cluster.node(leader).raw.tick();
    cluster.settle();
    expect([...cluster.nodes.values()].map((node) => node.raw.lead)).toEqual([leader, leader, leader]);
  });

  test("D-27: a two-node cluster has no leader until its failed node returns", () => {
    const cluster = TestCluster.of(2, { checkQuorum: true });
    cluster.isolate("2");
    cluster.node("1").raw.tick(100);
    cluster.settle();
    expect(leaders(cluster)).toEqual([]);

    cluster.heal();

    expect(awaitLeader(cluster, 40)).not.toBe("none");
  });
});

test("D-14, J-40: a node missing from its own configuration follows but never campaigns", () => {
  const node = new TestNode({ id: "4", voters: ["1", "2", "3"], checkQuorum: true });
  node.raw.step(message(App, { from: "1", to: "4", term: 1, entries: [entryAt(1, 1)], commit: 1 }));
  node.drain();

  node.raw.tick(100);
  node.raw.campaign();

  expect([node.raw.role, node.raw.lead, node.raw.term]).toEqual([Role.Follower, "1", 1]);
});

test.for([
  [false, 1],
  [true, 0],
] as const)("D-15, D-16: with preVote %s, a rejoining node causes %i elections", ([preVote, elections]) => {
  const cluster = TestCluster.of(3, { checkQuorum: true, preVote });
  cluster.campaign("1");
  const before = cluster.node("1").raw.term;
  cluster.isolate("3");
  for (let i = 0; i < 10; i++) {
    cluster.node("3").raw.tick(20);
    cluster.settle();
  }
  if (preVote) expect(cluster.node("3").raw.term).toBe(before);
  const raised = cluster.node("3").raw.term;
  for (const one of ["1", "2"]) cluster.node(one).raw.tick();

  cluster.heal();
  cluster.node("1").raw.tick();
  cluster.settle();
  const leader = awaitLeader(cluster);
  cluster.node(leader).raw.tick();
  cluster.settle();

  expect(cluster.node("3").raw.lead).toBe(leader);
  expect(cluster.node(leader).raw.term).toBe(raised + elections);
});

describe("preVote", () => {
  test("D-17: winning a pre-election starts an election, and losing one keeps the term", () => {
    const winner = preCandidate();
    winner.raw.step(message(PreVoteResp, { from: "2", to: "1", term: 2 }));
    expect([winner.raw.role, winner.raw.term]).toEqual([Role.Candidate, 2]);
    expect(winner.drain().map((one) => [one.type, one.term])).toEqual([
      [Vote, 2],
      [Vote, 2],
    ]);

    const loser = preCandidate();
    for (const from of ["2", "3"]) {
      loser.raw.step(message(PreVoteResp, { from, to: "1", term: 1, reject: true }));
    }
    expect([loser.raw.role, loser.raw.term]).toEqual([Role.Follower, 1]);
  });

  test("D-18, D-19: a voter grants pre-votes to several candidates without changing its state", () => {
    const node = new TestNode({ preVote: true, term: 1, vote: "2" });
    node.raw.tick(3);
    const before = node.raw.status();

    for (const from of ["2", "3"]) node.raw.step(message(PreVote, { from, to: "1", term: 2 }));

    expect(node.drain().map((one) => [one.to, one.type, one.term, one.reject])).toEqual([
      ["2", PreVoteResp, 2, false],
      ["3", PreVoteResp, 2, false],
    ]);
    expect(node.raw.status()).toEqual(before);
  });

  test("D-20: a higher-term rejection makes a pre-candidate a follower in that term", () => {
    const node = preCandidate();

    node.raw.step(message(PreVoteResp, { from: "2", to: "1", term: 7, reject: true }));

    expect([node.raw.role, node.raw.term]).toEqual([Role.Follower, 7]);
  });

  test("D-21: rejects a stale pre-vote request with the current term", () => {
    const node = new TestNode({ preVote: true, term: 5 });

    node.raw.step(message(PreVote, { from: "2", to: "1", term: 3, index: 9, logTerm: 3 }));

    expect(node.drain()).toMatchObject([{ type: PreVoteResp, to: "2", term: 5, reject: true }]);
  });

  test("D-22, J-08: elects a leader if the higher term is on a node without PreVote and the longer log on one with it", () => {
    const voters = ["1", "2", "3"];
    const random = pseudoRandom(3);
    const cluster = new TestCluster([
      new TestNode({ id: "1", voters, random, term: 9, log: [1] }),
      new TestNode({ id: "2", voters, random, term: 2, log: [1, 2, 2], preVote: true, checkQuorum: true }),
      new TestNode({ id: "3", voters, random, term: 1, log: [1] }),
    ]);
    cluster.isolate("3");

    expect(awaitLeader(cluster)).toBe("2");
  });

  test.for([
    ["1", "2", "3"],
    ["1", "3", "2"],
    ["2", "1", "3"],
    ["2", "3", "1"],
    ["3", "1", "2"],
    ["3", "2", "1"],
  ])("D-22: keeps electing leaders while PreVote is enabled by a rolling restart of %s %s %s", (order) => {
    const random = pseudoRandom(5);
    const cluster = TestCluster.of(3, { random });
    cluster.campaign("1");
    const voters = ["1", "2", "3"];

    for (const one of order) {
      cluster.isolate(one);
      awaitLeader(cluster);
      const { storage } = cluster.node(one);
      const setup = { id: one, voters, random, preVote: true, checkQuorum: true };
      cluster.nodes.set(id(one), new TestNode({ ...setup, restartFrom: storage }));
      cluster.heal();

      expect(awaitLeader(cluster)).not.toBe("none");
    }

    cluster.propose(awaitLeader(cluster), "done");
    const logs = [...cluster.nodes.values()].map((node) => node.terms());
    expect(logs[1]).toEqual(logs[0]);
    expect(logs[2]).toEqual(logs[0]);
  });

  test("D-22: elects a leader if a term-1 node rejoins just after the term-5 leader crashed", () => {
    const random = pseudoRandom(9);
    const voters = ["1", "2", "3"];
    const setup = { voters, random, preVote: true, checkQuorum: true };
    const cluster = new TestCluster([
      new TestNode({ ...setup, id: "1", term: 1, log: [1] }),
      new TestNode({ ...setup, id: "2", term: 5, log: [1, 5, 5] }),
      new TestNode({ ...setup, id: "3", term: 5, log: [1, 5, 5] }),
    ]);
    cluster.isolate("3");

    expect(awaitLeader(cluster)).toBe("2");
  });

  test.for(["none", "1", "3", "4", "6"])(
    "D-22(d): a six-voter joint configuration with mixed terms and logs elects a leader with %s down",
    (down) => {
      const ids = ["1", "2", "3", "4", "5", "6"];
      const entries = entriesOf([1, 1, 1]);
      const modern = { preVote: true, checkQuorum: true, stepDownOnRemoval: true };
      const cluster = new TestCluster(
        ids.map((one) => {
          // 3 and 6 missed the last entry and have since raised their terms in failed campaigns.
          const isAhead = one === "3" || one === "6";
          const storage = new TestStorage({
            ...EMPTY_CONF_STATE,
            voters: ["4", "5", "6"].map(id),
            votersOutgoing: ["1", "2", "3"].map(id),
            autoLeave: true,
          });
          storage.append(isAhead ? entries.slice(0, 2) : entries);
          storage.setHardState({ term: isAhead ? 7 : 2, vote: id("0"), commit: 2 });
          const random = pseudoRandom(Number(one));
          return new TestNode({ id: one, restartFrom: storage, random, ...modern });
        }),
      );
      if (down !== "none") cluster.isolate(down);

      const leader = awaitLeader(cluster);
      cluster.heal();
      for (let tick = 0; tick < 80; tick++) {
        for (const node of cluster.nodes.values()) node.raw.tick();
        cluster.settle();
      }

      expect(leader).not.toBe("none");
      // The leader leaves the joint configuration, and the new voters converge on one leader and one log.
      const voters = ["4", "5", "6"].map((one) => cluster.node(one));
      expect(voters.map((node) => node.raw.confState)).toMatchObject(
        voters.map(() => ({ voters: ["4", "5", "6"], votersOutgoing: [] })),
      );
      expect(leaders(cluster).filter((one) => Number(one) > 3)).toHaveLength(1);
      expect(voters.map((node) => node.terms())).toEqual(voters.map(() => voters[0]!.terms()));
    },
  );

  test("D-23: a pre-candidate ignores VoteResp, and a candidate ignores PreVoteResp", () => {
    const pre = preCandidate();
    pre.raw.step(message(VoteResp, { from: "2", to: "1", term: 1 }));
    expect(pre.raw.role).toBe(Role.PreCandidate);

    const candidate = new TestNode({ term: 1 });
    candidate.raw.campaign();
    candidate.drain();
    candidate.raw.step(message(PreVoteResp, { from: "2", to: "1", term: 2 }));
    expect(candidate.raw.role).toBe(Role.Candidate);
  });

  test.for([App, Heartbeat])(
    "D-24: a pre-candidate follows the sender of a type %i message in its term",
    (type) => {
      const node = preCandidate();

      node.raw.step(message(type, { from: "2", to: "1", term: 1 }));

      expect([node.raw.role, node.raw.lead]).toEqual([Role.Follower, "2"]);
    },
  );

  test.for([App, Heartbeat])(
    "D-25: responds to a stale leader's type %i message with the current term",
    (type) => {
      const node = new TestNode({ preVote: true, term: 5 });

      node.raw.step(message(type, { from: "2", to: "1", term: 3, index: 4, logTerm: 3 }));

      expect(node.drain()).toMatchObject([{ type: AppResp, to: "2", term: 5, index: 0, reject: false }]);
    },
  );

  test.for([App, Heartbeat])(
    "D-39: in etcd2 mode, responds only to the stale leaders that mayReplyToStaleLeader allows (type %i)",
    (type) => {
      const modes = [
        [{ compat: "etcd2" }, []],
        [{ compat: "etcd2", mayReplyToStaleLeader: (from: string) => from === "2" }, ["2"]],
        [{ compat: "modern" }, ["2", "3"]],
      ] as const;
      for (const [mode, recipients] of modes) {
        const node = new TestNode({ checkQuorum: true, preVote: true, term: 5, ...mode });

        node.raw.step(message(type, { from: "2", to: "1", term: 3, index: 4, logTerm: 3 }));
        node.raw.step(message(type, { from: "3", to: "1", term: 3, index: 4, logTerm: 3 }));

        expect(node.drain().map(({ to }) => to)).toEqual(recipients);
      }
    },
  );

  test.for([true, false])(
    "D-39: an etcd2-mode member with a higher term rejoins only if it may respond to stale leaders: %s",
    (mayReply) => {
      const options = { checkQuorum: true, preVote: true, random: pseudoRandom(39) };
      const cluster = TestCluster.of(3, options);
      cluster.campaign("1");
      const rejoining = new TestNode({
        ...options,
        id: "2",
        term: 5,
        compat: "etcd2",
        mayReplyToStaleLeader: () => mayReply,
      });
      cluster.nodes.set(rejoining.id, rejoining);

      for (let i = 0; i < 60; i++) {
        for (const node of cluster.nodes.values()) node.raw.tick();
        cluster.settle();
      }

      expect(rejoining.raw.lead !== NONE).toBe(mayReply);
    },
  );

  describe("D-39: campaign backoff after deposing leaders without PreVote", () => {
    const NO_PRE_VOTE = { checkQuorum: true, compat: "etcd2", mayReplyToStaleLeader: () => true } as const;

    /**
     * Returns a candidate at term 8, with a log ending at index 2 of term 3, that has responded to these
     * stale leaders.
     */
    function deposer(leaderTerms = [3, 4, 5], from = "9"): TestNode {
      const node = new TestNode({ ...NO_PRE_VOTE, term: 3, electionTick: 10 });
      const entries = [entryAt(1, 3), entryAt(2, 3)];
      node.raw.step(message(App, { from: "2", to: "1", term: 3, entries }));
      node.drain();
      while (node.raw.term < 8) ticksUntilCampaign(node);
      for (const term of leaderTerms) node.raw.step(message(Heartbeat, { from, to: "1", term }));
      return node;
    }

    test.for([5, 40])("lets members with %i times longer timeouts keep a leader", (factor) => {
      const options = { checkQuorum: true, preVote: true, random: pseudoRandom(39) };
      const cluster = TestCluster.of(3, { ...options, electionTick: 10 * factor });
      cluster.campaign("1");
      // Its configuration is outdated, so its vote requests reach no running member.
      const voters = ["2", "4", "5"];
      const disruptor = new TestNode({
        ...options,
        ...NO_PRE_VOTE,
        id: "2",
        term: 5,
        electionTick: 10,
        voters,
      });
      cluster.nodes.set(disruptor.id, disruptor);

      for (let i = 0; i < 100 * factor; i++) {
        for (const node of cluster.nodes.values()) node.raw.tick();
        cluster.settle();
      }

      expect(leaders(cluster)).toEqual([disruptor.raw.lead]);
    });

    test.for([
      ["one, which may have crashed", [3, 3, 3], 0],
      ["leaders older than its log", [1, 2, 3], 0],
      ["two", [3, 4, 4, 3], 100],
      ["three", [3, 4, 5], 1_000],
    ] as const)("grows with the number of deposed leaders: %s", ([, terms, ticks]) => {
      const waited = ticksUntilCampaign(deposer([...terms])) - ticks;

      expect(waited).toBeGreaterThanOrEqual(10);
      expect(waited).toBeLessThan(20);
    });

    test.for([
      ["a longer log", 3, 100],
      ["an equal log", 2, 0],
    ] as const)(
      "counts a burst of rejected requests once, and only for a longer log: %s",
      ([, index, ticks]) => {
        const node = deposer([3]);

        for (const term of [5, 6, 7])
          node.raw.step(message(PreVote, { from: "3", to: "1", term, index, logTerm: 3 }));

        const waited = ticksUntilCampaign(node) - ticks;
        expect(waited).toBeGreaterThanOrEqual(10);
        expect(waited).toBeLessThan(20);
      },
    );

    test("never reports a negative electionElapsed while it backs off", () => {
      expect(deposer().raw.status().electionElapsed).toBe(0);
    });

    test("does not apply to known leaders, because every survivor may have deposed them", () => {
      const node = deposer([3, 4, 5], "2");

      node.raw.step(message(Vote, { from: "2", to: "1", term: 6, index: 3, logTerm: 3 }));

      expect(ticksUntilCampaign(node)).toBeLessThan(20);
    });

    test("sends the current term to a stale candidate", () => {
      const node = deposer();
      node.drain();

      node.raw.step(message(Vote, { from: "3", to: "1", term: 6, index: 2, logTerm: 3 }));

      expect(node.drain()).toMatchObject([{ type: Vote, to: "3", term: 8 }]);
    });

    test("resets after following a leader", () => {
      const node = deposer();
      const entries = [entryAt(3, 9)];
      node.raw.step(message(App, { from: "2", to: "1", term: 9, index: 2, logTerm: 3, entries }));
      node.drain();
      ticksUntilCampaign(node);

      node.raw.step(message(Heartbeat, { from: "9", to: "1", term: 9 }));

      expect(ticksUntilCampaign(node)).toBeLessThan(20);
    });

    test.for([
      [Vote, 7],
      [Vote, 8],
      [PreVote, 7],
      [PreVote, 9],
    ] as const)(
      "ends when a candidate with an outdated log requests a vote (type %i, term %i)",
      ([type, term]) => {
        const [outdated, upToDate] = [deposer(), deposer()];

        outdated.raw.step(message(type, { from: "3", to: "1", term, index: 1, logTerm: 3 }));
        upToDate.raw.step(message(type, { from: "3", to: "1", term, index: 2, logTerm: 3 }));

        expect(ticksUntilCampaign(outdated)).toBeLessThan(20);
        expect(ticksUntilCampaign(upToDate)).toBeGreaterThan(1_000);
      },
    );
  });

  test.for([true, false])(
    "D-39: a slower member beats an outdated one with a short timeout only with keepElectionTimer: %s",
    (isKept) => {
      const options = { compat: "etcd2", keepElectionTimer: isKept, random: pseudoRandom(39) } as const;
      const cluster = TestCluster.of(3, { ...options, electionTick: 50 });
      cluster.campaign("1");
      cluster.isolate("1");
      cluster.nodes.set(id("2"), new TestNode({ ...options, id: "2", term: 1, electionTick: 10 }));

      for (let i = 0; i < 200; i++) {
        for (const one of ["2", "3"]) cluster.node(one).raw.tick();
        cluster.settle();
      }

      expect(cluster.node("3").raw.role === Role.Leader).toBe(isKept);
    },
  );

  test("D-33: after forgetLeader, a follower grants pre-votes until the next heartbeat", () => {
    const node = new TestNode({ preVote: true, checkQuorum: true, term: 1 });
    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
    node.raw.forgetLeader();
    node.drain();
    expect([node.raw.lead, node.raw.term]).toEqual(["0", 1]);

    node.raw.step(message(PreVote, { from: "3", to: "1", term: 2 }));
    expect(node.drain()).toMatchObject([{ type: PreVoteResp, reject: false }]);

    node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
    expect(node.raw.lead).toBe("2");
  });

  test("D-33: forgetLeader has no effect on a leader or with lease reads", () => {
    const leader = new TestNode().lead();
    leader.raw.forgetLeader();
    expect(leader.raw.lead).toBe("1");

    const reader = new TestNode({ readOnly: "lease", checkQuorum: true, term: 1 });
    reader.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
    reader.raw.forgetLeader();
    expect(reader.raw.lead).toBe("2");
  });

  test("D-34: a follower wins immediately after a quorum has forgotten the leader", () => {
    const cluster = TestCluster.of(3, { preVote: true, checkQuorum: true });
    cluster.campaign("1");
    cluster.isolate("1");
    for (const one of ["2", "3"]) cluster.node(one).raw.forgetLeader();

    cluster.campaign("2");

    expect(cluster.node("2").raw.role).toBe(Role.Leader);
  });
});

describe("D-28, J-41: a node with a committed but unapplied configuration change does not campaign", () => {
  const change = { id: "0", type: 0, nodeId: id("4"), context: null } as const;
  test.for([
    [EntryType.ConfChange, encodeConfChange(change)],
    [EntryType.ConfChangeV2, encodeConfChangeV2({ transition: 0, changes: [change], context: null })],
  ] as const)("entry type %i", ([type, data]) => {
    const node = new TestNode({ term: 1 });
    const entries = [entryAt(1, 1), { term: 1, index: 2, type, data }];
    node.raw.step(message(App, { from: "2", to: "1", term: 1, entries, commit: 2 }));

    node.raw.campaign();
    expect(node.raw.role).toBe(Role.Follower);

    node.drain();
    node.raw.campaign();
    expect(node.raw.role).toBe(Role.Candidate);
  });
});

/** Returns a restarted node with these unapplied entries, and the start index of each storage read. */
function recordReads(entries: readonly Entry[], failAt = 0): { node: TestNode; reads: number[] } {
  const reads: number[] = [];
  const storage = new TestStorage({ ...EMPTY_CONF_STATE, voters: ["1", "2", "3"].map(id) });
  storage.append(entries);
  storage.setHardState({ term: 1, vote: id("0"), commit: entries.length });
  const node = new TestNode({
    restartFrom: storage,
    wrap: (inner) => ({
      initialState: () => inner.initialState(),
      firstIndex: () => inner.firstIndex(),
      lastIndex: () => inner.lastIndex(),
      term: (index) => inner.term(index),
      snapshot: () => inner.snapshot(),
      entries: (lo, hi, maxSizeBytes) => {
        reads.push(lo);
        if (lo === failAt) throw new Error("bad sector");
        return inner.entries(lo, hi, maxSizeBytes);
      },
    }),
  });
  return { node, reads };
}

describe("B-15: the scan of unapplied entries before a campaign", () => {
  const PAGE = 1024 * 1024;
  const large = (index: number): Entry => ({
    term: 1,
    index,
    type: EntryType.Normal,
    data: new Uint8Array(PAGE),
  });
  const change = { id: "0", type: 0, nodeId: id("4"), context: null } as const;
  const changeAt = (index: number): Entry => {
    return { term: 1, index, type: EntryType.ConfChange, data: encodeConfChange(change) };
  };

  test.for([
    ["small entries share a page", [entryAt(1, 1), entryAt(2, 1), entryAt(3, 1)], [1]],
    ["large entries take a page each", [large(1), large(2), large(3)], [1, 2, 3]],
    ["a page ends before an entry that does not fit", [entryAt(1, 1), large(2), entryAt(3, 1)], [1, 2, 3]],
  ] as const)("reads each page once: %s", ([, entries, pages]) => {
    const { node, reads } = recordReads(entries);

    node.raw.campaign();

    expect([reads, node.raw.role]).toEqual([pages, Role.Candidate]);
  });

  test("stops at the first configuration change", () => {
    const { node, reads } = recordReads([large(1), changeAt(2), large(3), large(4)]);

    node.raw.campaign();

    expect([reads, node.raw.role]).toEqual([[1, 2], Role.Follower]);
  });

  test("fails the node if storage throws", () => {
    const { node } = recordReads([large(1), large(2)], 2);

    expect(() => node.raw.campaign()).toThrow(expect.objectContaining({ code: "E_FATAL" }));
    expect(node.raw.failure?.cause).toMatchObject({ message: "bad sector" });
  });
});

describe("D-29, J-12, J-16: a learner", () => {
  test("never campaigns and keeps its leader", () => {
    const node = learner();

    node.raw.tick(100);
    node.raw.campaign();
    node.raw.step(message(TimeoutNow, { from: "2", to: "1", term: 1 }));

    expect([node.raw.role, node.raw.lead, node.raw.term]).toEqual([Role.Follower, "2", 1]);
  });

  test("D-30: grants votes, because it may have been promoted without knowing it", () => {
    const node = learner();

    node.raw.step(message(Vote, { from: "3", to: "1", term: 2, index: 9, logTerm: 1 }));

    expect(node.drain()).toMatchObject([{ type: VoteResp, reject: false }]);
  });
});

test("D-31: a removed node cannot win an election", () => {
  const cluster = TestCluster.of(3, { random: pseudoRandom(3) });
  cluster.campaign("1");
  cluster.isolate("3");
  cluster.node("1").raw.proposeConfChange({ id: "0", type: 1, nodeId: id("3"), context: null });
  cluster.settle();
  cluster.heal();

  for (let round = 0; round < 3; round++) {
    cluster.node("3").raw.tick(20);
    cluster.settle();
  }

  expect(cluster.node("3").raw.role).not.toBe(Role.Leader);
  expect(["1", "2"]).toContain(awaitLeader(cluster));
});

test("D-32: a node does not campaign until it has installed a received snapshot", () => {
  const node = new TestNode();
  node.raw.step(
    message(MessageType.Snap, { from: "2", to: "1", term: 1, snapshot: snapshotAt(9, 1, ["1", "2"]) }),
  );

  node.raw.campaign();
  expect(node.raw.role).toBe(Role.Follower);

  node.drain();
  node.raw.campaign();
  expect(node.raw.role).toBe(Role.Candidate);
});

test("D-35: a node whose clock runs three times as fast does not disrupt the leader", () => {
  const cluster = TestCluster.of(3, { preVote: true, checkQuorum: true });
  cluster.campaign("1");
  const { term } = cluster.node("1").raw;

  for (let tick = 0; tick < 200; tick++) {
    for (const node of cluster.nodes.values()) node.raw.tick(node.id === "3" ? 3 : 1);
    cluster.settle();
  }

  expect([leaders(cluster), cluster.node("1").raw.term]).toEqual([["1"], term]);
});

test("D-36, D-37: granting a vote resets the election timer, but rejecting one does not", () => {
  const node = new TestNode({ term: 1, log: [1, 1] });
  node.raw.tick(5);
  for (let i = 0; i < 3; i++)
    node.raw.step(message(Vote, { from: "2", to: "1", term: 1, index: 1, logTerm: 1 }));
  expect(node.raw.status().electionElapsed).toBe(5);

  node.raw.step(message(Vote, { from: "3", to: "1", term: 1, index: 2, logTerm: 1 }));
  expect(node.raw.status().electionElapsed).toBe(0);
});

test("D-38: a heartbeat resets the election timer without drawing a new timeout", () => {
  let draws = 0;
  const node = new TestNode({ random: (n) => draws++ % n, term: 1 });
  node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));
  const before = draws;

  node.raw.tick(3);
  node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));

  expect([draws, node.raw.status().electionElapsed]).toEqual([before, 0]);
});

test("J-03: does not treat the sender of a higher-term response as the leader", () => {
  const node = new TestNode({ term: 1 });

  node.raw.step(message(AppResp, { from: "2", to: "1", term: 5 }));

  expect([node.raw.term, node.raw.lead]).toEqual([5, "0"]);
});

test("J-02: a candidate that becomes a follower in the same term keeps its vote", () => {
  const node = new TestNode({ term: 1 });
  node.raw.campaign();
  node.drain();
  node.raw.step(message(VoteResp, { from: "2", to: "1", term: 2, reject: true }));
  node.raw.step(message(VoteResp, { from: "3", to: "1", term: 2, reject: true }));
  expect(node.raw.role).toBe(Role.Follower);

  node.raw.step(message(Vote, { from: "3", to: "1", term: 2, index: 9, logTerm: 2 }));

  expect(node.drain()).toMatchObject([{ type: VoteResp, reject: true }]);
});

test("J-45: distinguishes voters whose IDs are equal as doubles", () => {
  const voters = ["1", "8000000000000000", "8000000000000001", "8000000000000002", "8000000000000003"];
  const node = new TestNode({ voters });
  node.raw.campaign();
  node.drain();

  node.raw.step(message(VoteResp, { from: "8000000000000000", to: "1", term: 1 }));
  expect(node.raw.role).toBe(Role.Candidate);

  node.raw.step(message(VoteResp, { from: "8000000000000001", to: "1", term: 1 }));
  expect(node.raw.role).toBe(Role.Leader);

  node.drain();
  node.raw.step(message(AppResp, { from: "8000000000000001", to: "1", term: 1, index: 1 }));
  expect(node.raw.commit).toBe(0);
  node.raw.step(message(AppResp, { from: "8000000000000002", to: "1", term: 1, index: 1 }));
  expect(node.raw.commit).toBe(1);
});
