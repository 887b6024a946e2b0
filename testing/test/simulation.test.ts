// Tests the simulator of whole members, and replays the seeds with which it has found bugs.

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { MUTATIONS } from "../sim/mutations.ts";
import { simulate } from "../sim/simulation.ts";
import { repetitions } from "../support/sampled.mjs";

test.each(
  repetitions([
    { seed: 20, bug: "a slow probe extended TTLs" },
    { seed: 178, bug: "a member that had not published ignored peers that were added while it was down" },
    { seed: 18_393, bug: "a member could not join if the first peer had an outdated member list" },
    { seed: 597, bug: "a member exited if its delayed snapshot met the restore of the leader's" },
    { seed: 320, bug: "the first snapshot discarded the entry that gives the log ID" },
    { seed: 4_672, bug: "a follower took its first snapshot before it had stored a commit index" },
    { seed: 124, bug: "a refresh detached a lease without a v3 revision" },
    { seed: 696, bug: "the simulator took the move of a restored binary value for a write" },
    {
      seed: 41,
      client: true,
      bug: "a forwarded renewal overtook the leader's ticks, so its lease expired early",
    },
    {
      seed: 12,
      client: true,
      bug: "a view waited silently while a buffered stream timed out on each endpoint",
    },
    { seed: 118, client: true, bug: "a view kept a long poll on a dead member after a failed probe" },
    { seed: 128, client: true, bug: "a view resumed in a cluster that was created again with the same ID" },
    { seed: 139, client: true, bug: "the local deadline cancelled a release" },
    { seed: 169, client: true, bug: "failover probes on a slow link held up renewals" },
    { seed: 238, client: true, bug: "a view did not report that its first read kept timing out" },
    { seed: 680, client: true, bug: "an outage downgraded a view whose stream had sent only a gap" },
    { seed: 791, client: true, bug: "a failed probe after a recovery downgraded a view to long polls" },
    { seed: 880, client: true, bug: "an outage downgraded a view whose stream was on a lagging member" },
    { seed: 1_528, client: true, bug: "a failover during a view's first stream left it on long polls" },
    { seed: 2_165, client: true, bug: "a failover search on a slow link held up a leased lock's check" },
    { seed: 5_026, client: true, bug: "a failover search on a slow link held up a lock's heartbeat" },
    {
      seed: 2_307,
      client: true,
      bug: "the simulator expected a TTL lock to work under permanent clock skew",
    },
    { seed: 5_546, client: true, bug: "a delayed heartbeat restored an older expiration" },
    { seed: 6_430, client: true, bug: "the simulator reordered a stream's data if two pauses overlapped" },
  ]),
)("seed $seed passes: $bug", async ({ seed, client }) => {
  const { violation } = await simulate({ seed, client });

  expect(violation).toBeNull();
});

test("a seed always has the same digest, and different seeds have different ones", async () => {
  const digests: string[] = [];
  for (const seed of [1, 3, 7, 39, 39, 7, 3, 1]) digests.push((await simulate({ seed })).digest);

  expect(digests).toStrictEqual(digests.toReversed());
  expect(new Set(digests).size).toBe(4);
});

test("a seed with applications always has the same digest", async () => {
  const digests: string[] = [];
  for (const seed of [2, 39, 39, 2]) digests.push((await simulate({ seed, client: true })).digest);

  expect(digests).toStrictEqual(digests.toReversed());
});

test("each mutation matches exactly one location in the sources", () => {
  const lost = MUTATIONS.flatMap(({ edits }) => edits).filter(
    ([file, find]) =>
      readFileSync(new URL(`../../packages/${file}`, import.meta.url), "utf8").split(find).length !== 2,
  );

  expect(lost).toStrictEqual([]);
});
