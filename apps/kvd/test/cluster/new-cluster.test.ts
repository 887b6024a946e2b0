// Tests the first start of a cluster with kvd's default feature level and state.

import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import { leave, TestCluster } from "../../../../testing/harness/cluster.ts";
import { get, getJson, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, IS_PUBLISHED, newMember, type Member } from "../../../../testing/harness/member.ts";
import { serverCommand } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const TIMEOUT = { timeout: 120_000 };
const NEW = "--initial-cluster-state=new";

/** Longer than an election, and than the leader needs to raise the level. */
const SETTLE_MS = 2_500;

const levelOf = async ({ clientUrl }: Member): Promise<number> =>
  (await getJson<{ level: number }>(`${clientUrl}/kv/features`)).level;

async function plainCluster() {
  const options = { timeouts: "production" } as const;
  const members = await Promise.all(["a", "b", "c"].map((name) => newMember(name, serverCommand(), options)));
  for (const member of members) member.initialLevel = null;
  const start = (member: Member, ...flags: string[]) => member.start([...initialCluster(members), ...flags]);
  return Object.assign(new TestCluster(members), { start, all: members as [Member, Member, Member] });
}

test(
  "a new cluster waits for all members, serves at level 4, and then restarts with a quorum",
  TIMEOUT,
  async () => {
    await using cluster = await plainCluster();
    const [a, b, c] = cluster.all;
    const waiting = [a, b].map((member) => member.spawn(initialCluster(cluster.all)));
    await Promise.all(waiting.map((one) => one.logged(/code=waiting-for-cluster member=c /)));
    await delay(SETTLE_MS);
    for (const { log } of waiting) expect(log).not.toMatch(IS_PUBLISHED);

    // Each request waits until its member is ready.
    const [levels] = await Promise.all([
      Promise.all([a, b].map((one) => until("a level", () => levelOf(one)))),
      cluster.start(c),
    ]);
    expect([...levels, await levelOf(c)]).toEqual([4, 4, 4]);
    await put(a.clientUrl, "/k", "v");

    await Promise.all(cluster.all.map((member) => member.crash()));
    await Promise.all([a, b].map((member) => cluster.start(member)));
    expect((await get(b.clientUrl, "/k")).value).toBe("v");
  },
);

test(
  "with the state new, a quorum serves, and the level rises once the last member has started",
  TIMEOUT,
  async () => {
    await using cluster = await plainCluster();
    const [a, b, c] = cluster.all;
    await Promise.all([a, b].map((member) => cluster.start(member, NEW)));
    expect(await levelOf(a)).toBe(0);

    await cluster.start(c);

    expect(await levelOf(c)).toBe(4);
  },
);

test("a founder at level 0 keeps the cluster there, also once it has left", TIMEOUT, async () => {
  await using cluster = await plainCluster();
  const [a, b, c] = cluster.all;
  await Promise.all([cluster.start(a), cluster.start(b), cluster.start(c, "--initial-feature-level=0")]);
  // Like etcd's data, this member's has no marker. Its attributes must keep that fact without the flag.
  await c.crash();
  await cluster.start(c);
  await delay(SETTLE_MS);
  expect(await Promise.all(cluster.all.map(levelOf))).toEqual([0, 0, 0]);

  await leave(a, c);
  await until("a write", () => put(a.clientUrl, "/k", "v"));
  await delay(SETTLE_MS);

  expect(await Promise.all([a, b].map(levelOf))).toEqual([0, 0]);
});

test("a late founder does not wait for one that the running cluster has removed", TIMEOUT, async () => {
  await using cluster = await plainCluster();
  const [a, b, c] = cluster.all;
  await Promise.all([a, b].map((member) => cluster.start(member, NEW)));
  await leave(a, b);
  await b.process.exit();

  await cluster.start(c);

  expect(await levelOf(c)).toBe(0);
});
