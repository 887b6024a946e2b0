import { expect, test } from "vitest";
import { verdictOn } from "./verdict.ts";
import type { ClusterView, MemberView } from "./view.ts";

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

/** `+`: answers, `-`: does not, `?`: has never started. The first one that answers leads unless `leader` is null. */
function cluster(members: string, options: { leader?: null; behind?: number } = {}): ClusterView {
  const names = ["alpha", "beta", "gamma", "delta", "epsilon"];
  const views = members.split("").map((sign, at): MemberView => ({
    id: `${at + 1}`,
    name: sign === "?" ? "" : (names[at] ?? ""),
    clientUrls: [],
    isReachable: sign === "+",
    status: sign === "+" ? status : null,
  }));
  const leader = options.leader === null ? null : (views.find(({ isReachable }) => isReachable)?.id ?? null);
  const followers = Object.fromEntries(
    views.map(({ id }) => [id, { behind: options.behind ?? 0, latencyMs: 1 }]),
  );
  return {
    clusterId: "c",
    answeredBy: "1",
    leader,
    watchers: 0,
    members: views.map((view) =>
      view.id === leader
        ? { ...view, status: { ...status, role: "leader", leadingMs: 180_000, followers } }
        : view,
    ),
  };
}

test.each([
  [
    cluster("+++"),
    "well",
    "All 3 members are well",
    "alpha has led for 3 min. One may fail and nobody would notice.",
  ],
  [
    cluster("+++++"),
    "well",
    "All 5 members are well",
    "alpha has led for 3 min. 2 may fail and nobody would notice.",
  ],
  [
    cluster("++"),
    "well",
    "Both members are well",
    "alpha has led for 3 min. None of them may fail: they need each other.",
  ],
  [cluster("+"), "well", "The only member is well", "Nothing is replicated: when it fails, nobody answers."],
  [
    cluster("++-"),
    "warn",
    "gamma does not answer",
    "alpha leads and writes work. No further member may fail.",
  ],
  [
    cluster("+++-?"),
    "warn",
    "delta does not answer",
    "alpha leads and writes work. No further member may fail.",
  ],
  [cluster("++++-"), "warn", "epsilon does not answer", "alpha leads and writes work. One more may fail."],
  [
    cluster("+++?"),
    "warn",
    "A new member has not started yet",
    "alpha leads and writes work. No further member may fail.",
  ],
  [
    cluster("+--", { leader: null }),
    "down",
    "beta and gamma do not answer",
    "No write succeeds here until 2 of 3 members reach each other. Reads still work, but may be old. Perhaps only this member is cut off, and the others go on: look at their page before you restart them.",
  ],
  [
    cluster("+-", { leader: null }),
    "down",
    "beta does not answer",
    "No write succeeds here until 2 of 2 members reach each other. Reads still work, but may be old.",
  ],
  [
    cluster("++-", { leader: null }),
    "down",
    "No member leads",
    "The members are choosing a leader. No write succeeds until then.",
  ],
  [
    cluster("+++", { behind: 12_345 }),
    "warn",
    "beta is behind by 12,345 entries",
    "alpha leads and writes work. Until it has caught up, it does not replace another one.",
  ],
])("verdict %#", (view, state, title, detail) => {
  expect(verdictOn(view)).toEqual({ state, title, detail });
});

test("a learner takes the place of no member that fails", () => {
  const all = cluster("+++");
  const members = all.members.map((one) =>
    one.name === "gamma" ? { ...one, isLearner: true as const } : one,
  );

  expect(verdictOn({ ...all, members })).toMatchObject({
    state: "warn",
    title: "gamma has no vote",
    detail: expect.stringContaining("No further member may fail."),
  });
});
