import { expect, test } from "vitest";
import { healthOf } from "./health.ts";
import type { ClusterView, MemberView, QuorumFault } from "./view.ts";

const status = {
  role: "follower",
  term: 4,
  commit: 100,
  etcdIndex: 90,
  uptimeMs: 200_000,
  memoryBytes: 1,
  version: "2.3.8",
  leadingMs: null,
  followers: null,
} as const;

const FAULTS: Record<string, QuorumFault> = {
  "-": "unreachable",
  "?": "unreachable",
  d: "disk stalled",
  l: "lagging",
};

/**
 * `+` is healthy, `-` unreachable, `?` never started, `d` has a stalled disk and `l` lags. The first reachable member
 * leads unless `leader` is null.
 */
function cluster(members: string, options: { leader?: null } = {}): ClusterView {
  const names = ["alpha", "beta", "gamma", "delta", "epsilon"];
  const views = members.split("").map((sign, at): MemberView => ({
    id: `${at + 1}`,
    name: sign === "?" ? "" : (names[at] ?? ""),
    clientUrls: [],
    peerUrls: [],
    isReachable: FAULTS[sign] !== "unreachable",
    quorumFault: FAULTS[sign] ?? null,
    status: FAULTS[sign] === "unreachable" ? null : status,
  }));
  const leader = options.leader === null ? null : (views.find(({ isReachable }) => isReachable)?.id ?? null);
  const followers = Object.fromEntries(views.map(({ id }) => [id, { behind: 0, latencyMs: 1 }]));
  return {
    clusterId: "c",
    answeredBy: "1",
    leader,
    watchers: 0,
    canBackUp: true,
    featureLevel: 3,
    upgradeCommand: null,
    members: views.map((view) =>
      view.id === leader
        ? { ...view, status: { ...status, role: "leader", leadingMs: 180_000, followers } }
        : view,
    ),
  };
}

test.each([
  [cluster("+++"), "healthy", "Healthy: 3 of 3 members", "Leader: alpha (for 3 min). Tolerates 1 failure."],
  [
    cluster("+++++"),
    "healthy",
    "Healthy: 5 of 5 members",
    "Leader: alpha (for 3 min). Tolerates 2 failures.",
  ],
  [
    cluster("++"),
    "healthy",
    "Healthy: 2 of 2 members",
    "Leader: alpha (for 3 min). Any failure loses quorum.",
  ],
  [
    cluster("+"),
    "healthy",
    "Healthy: 1 of 1 member",
    "Data is not replicated. If this member fails, the cluster is unavailable.",
  ],
  [
    cluster("++-"),
    "warn",
    "gamma is unreachable",
    "Leader: alpha. Writes are available. One more failure loses quorum.",
  ],
  [
    cluster("+++-?"),
    "warn",
    "delta is unreachable",
    "Leader: alpha. Writes are available. One more failure loses quorum.",
  ],
  [
    cluster("++++-"),
    "warn",
    "epsilon is unreachable",
    "Leader: alpha. Writes are available. Tolerates 1 more failure.",
  ],
  [
    cluster("+++?"),
    "warn",
    "A new member has not started yet",
    "Leader: alpha. Writes are available. One more failure loses quorum.",
  ],
  [
    cluster("+--", { leader: null }),
    "down",
    "beta and gamma are unreachable",
    "No quorum: writes fail until 2 of 3 members are connected and save them. Reads may be stale. This member may be partitioned from a working majority. Check the other members' consoles before restarting them.",
  ],
  [
    cluster("+-", { leader: null }),
    "down",
    "beta is unreachable",
    "No quorum: writes fail until 2 of 2 members are connected and save them. Reads may be stale.",
  ],
  [
    cluster("++-", { leader: null }),
    "down",
    "No leader",
    "Writes are unavailable until the leader election completes.",
  ],
  [
    cluster("+l+"),
    "warn",
    "beta is lagging",
    "Leader: alpha. Writes are available. One more failure loses quorum.",
  ],
  [
    cluster("d++++"),
    "warn",
    "alpha has a stalled disk",
    "Leader: alpha. Writes are available. Tolerates 1 more failure.",
  ],
  [
    cluster("+d-"),
    "down",
    "gamma is unreachable; beta has a stalled disk",
    "No quorum: writes fail until 2 of 3 members are connected and save them. Reads may be stale.",
  ],
])("summarizes cluster state %#", (view, state, title, detail) => {
  expect(healthOf(view)).toEqual({ state, title, detail });
});

test("a learner adds no fault tolerance", () => {
  const all = cluster("+++");
  const members = all.members.map((one) =>
    one.name === "gamma" ? { ...one, isLearner: true as const } : one,
  );

  expect(healthOf({ ...all, members })).toMatchObject({
    state: "healthy",
    title: "Healthy: 2 of 2 members",
    detail: expect.stringContaining("Any failure loses quorum."),
  });
});

test("a learner's fault is named, but costs no fault tolerance", () => {
  const all = cluster("+++d");
  const members = all.members.map((one) =>
    one.name === "delta" ? { ...one, isLearner: true as const } : one,
  );

  expect(healthOf({ ...all, members })).toEqual({
    state: "warn",
    title: "Learner delta has a stalled disk",
    detail: "Leader: alpha. Writes are available. Tolerates 1 more failure.",
  });
});
