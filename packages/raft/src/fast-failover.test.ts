// Fast failover after true and false reports that the leader's process has exited.

import { describe, expect, test } from "vitest";
import { bytes, id, TestCluster } from "../test/support/cluster.ts";
import { MessageType } from "./message.ts";
import type { RaftOptions } from "./options.ts";
import { Role } from "./types.ts";

const SAFE = { preVote: true, checkQuorum: true, stepDownOnRemoval: true } as const;

/** Returns a healthy cluster led by `leader` in term 1. */
function ledBy(leader: string, count = 3, options: Partial<RaftOptions> = {}): TestCluster {
  const cluster = TestCluster.of(count, { ...SAFE, ...options });
  cluster.campaign(leader);
  cluster.propose(leader, "a");
  return cluster;
}

function reportDown(cluster: TestCluster, members: string, down: string): void {
  for (const member of members.split(" ")) cluster.node(member).raw.reportPeerDown(id(down));
  cluster.settle();
}

function tick(cluster: TestCluster, count = 1): void {
  for (let i = 0; i < count; i++) {
    for (const node of cluster.nodes.values()) node.raw.tick();
    cluster.settle();
  }
}

/** Describes the leader with the highest term. */
function leadership(cluster: TestCluster): string {
  const leaders = [...cluster.nodes.values()].filter(({ raw }) => raw.role === Role.Leader);
  const highest = leaders.toSorted((a, b) => b.raw.term - a.raw.term)[0];
  return highest === undefined ? "none" : `${highest.id} in term ${highest.raw.term}`;
}

describe("after the leader has exited", () => {
  test.for([
    ["3", "1 2", "1"],
    ["3", "2 1", "1"],
    ["1", "2 3", "2"],
    ["1", "3 2", "2"],
  ] as const)(
    "D-40: the lowest ID replaces %s without a tick if %s receive the report",
    ([old, notified, next]) => {
      const cluster = ledBy(old);
      cluster.isolate(old);

      reportDown(cluster, notified, old);

      expect(leadership(cluster)).toBe(`${next} in term 2`);
    },
  );

  test("D-40: failover needs no tick if the reports arrive one at a time", () => {
    for (const notified of ["1 2", "2 1"]) {
      const cluster = ledBy("3");
      cluster.isolate("3");

      for (const member of notified.split(" ")) reportDown(cluster, member, "3");

      expect(leadership(cluster)).toBe("1 in term 2");
    }
  });

  test("D-41: the second candidate wins without a tick if the first lacks entries", () => {
    const cluster = ledBy("3");
    cluster.cut.add("3>1");
    cluster.propose("3", "b");
    cluster.isolate("3");

    reportDown(cluster, "1 2", "3");

    expect(leadership(cluster)).toBe("2 in term 2");
  });

  test("D-41: the second candidate wins within two ticks if the first is also down", () => {
    const cluster = ledBy("5", 5);
    cluster.isolate("5");
    cluster.isolate("1");

    reportDown(cluster, "2 3 4", "5");
    tick(cluster, 2);

    expect(leadership(cluster)).toBe("2 in term 2");
  });

  test("one election suffices for any order and timing of the reports", () => {
    for (const order of ["1 2 3 4", "4 3 2 1", "2 1 4 3", "3 4 1 2"]) {
      for (let ticksBetween = 0; ticksBetween < 2; ticksBetween++) {
        const cluster = ledBy("5", 5);
        cluster.isolate("5");

        for (const member of order.split(" ")) {
          reportDown(cluster, member, "5");
          tick(cluster, ticksBetween);
        }
        tick(cluster, 3);

        expect(`${order}, ${ticksBetween} ticks: ${leadership(cluster)}`).toMatch(/in term 2$/);
      }
    }
  });
});

describe("while the leader is alive", () => {
  test("D-42: a flapping link does not depose it and causes few pre-elections", () => {
    const cluster = ledBy("3");
    let preVoteCount = 0;
    for (let i = 0; i < 300; i++) {
      cluster.node("1").raw.reportPeerDown(id("3"));
      const sent = cluster.node("1").drain();
      preVoteCount += sent.filter(({ type, to }) => type === MessageType.PreVote && to === "2").length;
      for (const one of sent) cluster.nodes.get(one.to)?.raw.step(one);
      cluster.settle();
      if (i % 3 === 0) tick(cluster);
    }
    tick(cluster);

    expect(leadership(cluster)).toBe("3 in term 1");
    expect(cluster.node("1").raw.lead).toBe("3");
    // 100 ticks are ten election timeouts.
    expect(preVoteCount).toBeLessThanOrEqual(11);
  });

  test("D-43: a false report to all followers causes one election, and the old leader follows", () => {
    const cluster = ledBy("3");

    reportDown(cluster, "1 2", "3");
    tick(cluster);

    expect(leadership(cluster)).toBe("1 in term 2");
    expect(cluster.node("3").raw.lead).toBe("1");
  });

  test("D-43: a heartbeat between the report and the vote cancels the failover", () => {
    const cluster = ledBy("3");
    cluster.node("2").raw.reportPeerDown(id("3"));
    tick(cluster);

    reportDown(cluster, "1", "3");

    expect(leadership(cluster)).toBe("3 in term 1");
  });

  test.for<[string, Partial<RaftOptions>]>([
    ["without PreVote", { preVote: false }],
    ["without checkQuorum", { checkQuorum: false }],
    ["in etcd2 mode", { compat: "etcd2" }],
    ["with lease reads", { readOnly: "lease", leaseTicks: Number.POSITIVE_INFINITY }],
  ])("D-44: %s, the report is ignored", ([, options]) => {
    const cluster = ledBy("3", 3, options);
    cluster.isolate("3");

    reportDown(cluster, "1 2", "3");
    tick(cluster, 3);

    expect(cluster.node("1").raw.term).toBe(1);
    expect(cluster.node("1").raw.role).toBe(Role.Follower);
  });
});

test("ignores a report about a node that is not the leader", () => {
  const cluster = ledBy("3");

  reportDown(cluster, "1 3", "2");
  cluster.propose("3", "b");

  expect(cluster.node("1").applied.at(-1)?.data).toEqual(bytes("b"));
  expect(leadership(cluster)).toBe("3 in term 1");
});
