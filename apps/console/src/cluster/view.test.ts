import { expect, test } from "vitest";
import { lagOf, maximumLag, type ClusterView, type MemberStatus } from "./view.ts";

test("reports no lag for an unreachable member", () => {
  const status = {
    followers: { b: { behind: 3, latencyMs: 1 }, c: { behind: 40_928, latencyMs: null } },
  } as unknown as MemberStatus;
  const member = {
    name: "",
    clientUrls: [],
    peerUrls: [],
    isReachable: true,
    quorumFault: null,
    status: null,
  };
  const cluster: ClusterView = {
    clusterId: "1",
    answeredBy: "a",
    leader: "a",
    watchers: 0,
    canBackUp: true,
    featureLevel: 3,
    upgradeCommand: null,
    members: [
      { ...member, id: "a", status },
      { ...member, id: "b" },
      { ...member, id: "c", isReachable: false },
    ],
  };

  expect(["a", "b", "c"].map((id) => lagOf(cluster, id))).toEqual([0, 3, null]);
  expect(maximumLag(cluster)).toBeNull();
  expect(maximumLag({ ...cluster, members: cluster.members.slice(0, 2) })).toBe(3);
});
