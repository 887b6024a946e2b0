// A leader's process ends and the others are told so; or they are told so although it lives.

import { describe, expect, test } from "vitest";
import { bytes, id, TestCluster } from "./cluster.test.support.ts";
import { MessageType } from "./message.ts";
import type { RaftOptions } from "./options.ts";
import { Role } from "./types.ts";

const SAFE = { preVote: true, checkQuorum: true, stepDownOnRemoval: true } as const;

/** A cluster that member `leader` leads in term 1 and is in touch with. */
function ledBy(leader: string, count = 3, options: Partial<RaftOptions> = {}): TestCluster {
  const cluster = TestCluster.of(count, { ...SAFE, ...options });
  cluster.campaign(leader);
  cluster.propose(leader, "a");
  return cluster;
}

function tell(cluster: TestCluster, members: string, gone: string): void {
  for (const member of members.split(" ")) cluster.node(member).raw.reportProcessEnded(id(gone));
  cluster.settle();
}

function tick(cluster: TestCluster, count = 1): void {
  for (let i = 0; i < count; i++) {
    for (const node of cluster.nodes.values()) node.raw.tick();
    cluster.settle();
  }
}

/** Who leads in the highest term, and that term. */
function leadership(cluster: TestCluster): string {
  const leaders = [...cluster.nodes.values()].filter(({ raw }) => raw.role === Role.Leader);
  const highest = leaders.toSorted((a, b) => b.raw.term - a.raw.term)[0];
  return highest === undefined ? "nobody" : `${highest.id} in term ${highest.raw.term}`;
}

describe("a leader whose process has ended", () => {
  test.for([
    ["3", "1 2", "1"],
    ["3", "2 1", "1"],
    ["1", "2 3", "2"],
    ["1", "3 2", "2"],
  ] as const)(
    "D-40: %s is succeeded without a tick when %s are told, by the first in line",
    ([old, told, next]) => {
      const cluster = ledBy(old);
      cluster.isolate(old);

      tell(cluster, told, old);

      expect(leadership(cluster)).toBe(`${next} in term 2`);
    },
  );

  test("D-40: is succeeded without a tick when the news arrive one after the other", () => {
    for (const told of ["1 2", "2 1"]) {
      const cluster = ledBy("3");
      cluster.isolate("3");

      for (const member of told.split(" ")) tell(cluster, member, "3");

      expect(leadership(cluster)).toBe("1 in term 2");
    }
  });

  test("D-41: is succeeded without a tick by the next in line if the first lacks entries", () => {
    const cluster = ledBy("3");
    cluster.cut.add("3>1");
    cluster.propose("3", "b");
    cluster.isolate("3");

    tell(cluster, "1 2", "3");

    expect(leadership(cluster)).toBe("2 in term 2");
  });

  test("D-41: is succeeded within few ticks if the first in line is gone as well", () => {
    const cluster = ledBy("5", 5);
    cluster.isolate("5");
    cluster.isolate("1");

    tell(cluster, "2 3 4", "5");
    tick(cluster, 2);

    expect(leadership(cluster)).toBe("2 in term 2");
  });

  test("is succeeded by one, whoever is told first and whenever ticks come", () => {
    for (const order of ["1 2 3 4", "4 3 2 1", "2 1 4 3", "3 4 1 2"]) {
      for (let ticksBetween = 0; ticksBetween < 2; ticksBetween++) {
        const cluster = ledBy("5", 5);
        cluster.isolate("5");

        for (const member of order.split(" ")) {
          tell(cluster, member, "5");
          tick(cluster, ticksBetween);
        }
        tick(cluster, 3);

        expect(`${order}, ${ticksBetween} ticks: ${leadership(cluster)}`).toMatch(/in term 2$/);
      }
    }
  });
});

describe("a leader that lives", () => {
  test("D-42: stays when one link to it breaks again and again, and few ask for votes", () => {
    const cluster = ledBy("3");
    let askedCount = 0;
    for (let i = 0; i < 300; i++) {
      cluster.node("1").raw.reportProcessEnded(id("3"));
      const sent = cluster.node("1").drain();
      askedCount += sent.filter(({ type, to }) => type === MessageType.PreVote && to === "2").length;
      for (const one of sent) cluster.nodes.get(one.to)?.raw.step(one);
      cluster.settle();
      if (i % 3 === 0) tick(cluster);
    }
    tick(cluster);

    expect(leadership(cluster)).toBe("3 in term 1");
    expect(cluster.node("1").raw.lead).toBe("3");
    // 100 ticks have passed, and an election timeout is 10.
    expect(askedCount).toBeLessThanOrEqual(11);
  });

  test("D-43: is replaced by one other if all are told that it has ended, and follows", () => {
    const cluster = ledBy("3");

    tell(cluster, "1 2", "3");
    tick(cluster);

    expect(leadership(cluster)).toBe("1 in term 2");
    expect(cluster.node("3").raw.lead).toBe("1");
  });

  test("D-43: is kept if it is heard of between the news and the vote", () => {
    const cluster = ledBy("3");
    cluster.node("2").raw.reportProcessEnded(id("3"));
    tick(cluster);

    tell(cluster, "1", "3");

    expect(leadership(cluster)).toBe("3 in term 1");
  });

  test.for<[string, Partial<RaftOptions>]>([
    ["without pre-votes", { preVote: false }],
    ["without leases against votes", { checkQuorum: false }],
    ["among members of etcd 2.x", { compat: "etcd2" }],
    ["with reads by lease", { readOnly: "lease", leaseTicks: Number.POSITIVE_INFINITY }],
  ])("D-44: %s nothing follows from the news", ([, options]) => {
    const cluster = ledBy("3", 3, options);
    cluster.isolate("3");

    tell(cluster, "1 2", "3");
    tick(cluster, 3);

    expect(cluster.node("1").raw.term).toBe(1);
    expect(cluster.node("1").raw.role).toBe(Role.Follower);
  });
});

test("news of somebody who does not lead change nothing", () => {
  const cluster = ledBy("3");

  tell(cluster, "1 3", "2");
  cluster.propose("3", "b");

  expect(cluster.node("1").applied.at(-1)?.data).toEqual(bytes("b"));
  expect(leadership(cluster)).toBe("3 in term 1");
});
