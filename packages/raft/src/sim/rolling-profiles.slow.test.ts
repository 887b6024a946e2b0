// Simulates members switching between kv and etcd 2.x. The cluster must stay safe and elect a leader.
// `test:sim` runs thousands of seeds.

import { expect, test } from "vitest";
import type { NodeOptions } from "../node/index.ts";
import { Coverage } from "./coverage.ts";
import { simulate } from "./simulation.ts";

const SEED_COUNT = 120;
/** Enough seeds to cover every kind of transition. CI runs them all. */
const SAFETY_SEED_COUNT = process.env["KV_CASES"] === "all" ? SEED_COUNT : 30;

test("members safely switch compatibility mode in both directions", async () => {
  const coverage = new Coverage();
  for (let seed = 1; seed <= SAFETY_SEED_COUNT; seed++) {
    const { violation, coverage: ofSeed } = await simulate({ seed, profile: "rolling" });
    coverage.add(ofSeed);
    expect({ seed, violation }).toStrictEqual({ seed, violation: null });
  }

  const needed = [
    "programReplaced",
    "profileToModern",
    "profileToEtcd2",
    "preVoteAtEtcd2Rules",
    "messageNotForEtcd2",
    "formerLeaderUnanswered",
  ];
  const counts = coverage.toRecord();
  expect(needed.filter((kind) => counts[kind] === 0)).toStrictEqual([]);
});

/** Starts in modern mode regardless of the peers, and switches only on later changes. */
const alwaysModern = (parts: NodeOptions): NodeOptions => ({
  ...parts,
  raft: { ...parts.raft, compat: "modern" },
});

/** Replies to every stale leader, as if all peers ran kv. */
const alwaysReply = (parts: NodeOptions): NodeOptions => ({
  ...parts,
  raft: { ...parts.raft, mayReplyToStaleLeader: () => true },
});

/** Whether any seed violates the invariant. */
async function breaks(invariant: string, wrap: (parts: NodeOptions) => NodeOptions): Promise<boolean> {
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    const { violation } = await simulate({ seed, profile: "rolling", wrap });
    if (violation?.invariant === invariant) return true;
  }
  return false;
}

test("replying to every stale leader makes an etcd 2.x leader lose writes", async () => {
  expect(await breaks("write-into-void", alwaysReply)).toBe(true);
});

test("starting in modern mode in a mixed cluster can prevent an election", async () => {
  expect(await breaks("liveness", alwaysModern)).toBe(true);
});
