// State comparison, learners and the cluster status, when members are down or differ.

import { join } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { expect, test } from "vitest";
import { startCluster } from "../harness/cluster.ts";
import { keys, put } from "../harness/keys.ts";
import { kvctl, runKvctl, settingsIn } from "../harness/kvctl.ts";
import { newMember, type Member } from "../harness/member.ts";
import { scrape } from "../harness/prometheus.ts";
import { until } from "../harness/until.ts";

/** Changes a value in a stopped member's snapshot and keeps the checksum valid, as a bug or bad RAM would. */
async function corruptSnapshot(member: Member, from: string, to: string): Promise<void> {
  const snapshotter = new Snapshotter(join(member.dataDir, "member/snap"), { fileSystem: nodeFileSystem });
  const snapshot = await snapshotter.load();
  const text = Buffer.from(snapshot?.data ?? []).toString();
  if (snapshot === null || !text.includes(from)) throw new Error(`no snapshot contains ${from}`);
  await snapshotter.save(snapshot.meta, Buffer.from(text.replace(from, to)));
}

function mismatchIs(value: number, members: readonly Member[]): Promise<unknown> {
  return until(`kv_state_mismatch ${value}`, async () => {
    const pages = await Promise.all(members.map(({ clientUrl }) => scrape(clientUrl)));
    return pages.every((page) => page.get("kv_state_mismatch") === value) || null;
  });
}

test("the periodic comparison finds a member with a different value, until that member is removed", async () => {
  await using cluster = await startCluster(3, {
    flagsOf: () => ["--snapshot-count=5", "--verify-interval=2s"],
  });
  const [bad, ...good] = cluster.others(await cluster.leader()).concat(await cluster.leader()) as [
    Member,
    Member,
  ];
  await put(bad.clientUrl, "/color", "green");
  const before = bad.process.log.length;
  await until("two more snapshots", async () => {
    await put(bad.clientUrl, "/filler", "x");
    return bad.process.log.slice(before).split("saved snapshot").length > 2 || null;
  });
  await bad.process.kill("SIGTERM");

  const [status, unknown] = await Promise.all([
    runKvctl(good, "cluster", "status"),
    runKvctl(good, "cluster", "verify"),
  ]);
  expect(status).toMatchObject({ code: 5, output: expect.stringMatching(`${bad.name} .* unreachable\n`) });
  expect(unknown).toMatchObject({ code: 5, output: expect.stringMatching(`${bad.name} .* unknown\n`) });
  await mismatchIs(0, good);

  await corruptSnapshot(bad, "green", "greed");
  await bad.start();
  expect((await keys("GET", bad.clientUrl, "/color")).body.node?.value).toBe("greed");
  await mismatchIs(1, cluster.members);
  await good[0].process.logged(/code=state-mismatch/);
  const { code, output } = await runKvctl([bad], "cluster", "verify");
  const rows = output
    .split("\n")
    .slice(1, 4)
    .map((row) => row.split(/ +/));
  const odd = rows.filter((row) => rows.filter((other) => other[2] === row[2]).length === 1);
  expect([code, odd.map(([name]) => name)]).toStrictEqual([6, [bad.name]]);

  await kvctl(good, "member", "remove", odd[0]?.[1] ?? "");
  await mismatchIs(0, good);
});

test("a new leader promotes a pending learner, and never a read replica", async () => {
  await using cluster = await startCluster(2, { flagsOf: () => ["--feature-level=1"] });
  await using replica = await newMember("replica");
  await using learner = await newMember("learner");
  const via = cluster.members;
  const add = (member: Member, ...flags: string[]): Promise<string> =>
    kvctl(via, "member", "add", "--learner", ...flags, member.name, member.peerUrl);
  await Promise.all(via.map((member) => member.process.logged(/raised the feature level/)));
  replica.env = settingsIn(await add(replica, "--no-promote"));
  await replica.start();
  learner.env = settingsIn(await add(learner));
  expect(await runKvctl(via, "cluster", "status")).toMatchObject({
    code: 5,
    output: expect.stringMatching(/^- +\w+ +learner .* not started$/m),
  });

  const previous = await cluster.leader();
  await expect(kvctl(via, "member", "transfer-leader", "replica")).rejects.toThrow("not a connected voter");
  // The follower redirects kvctl to the leader.
  const output = await kvctl(cluster.others(previous), "--no-sync", "member", "transfer-leader");
  expect(output).toContain(`The leader is now ${cluster.others(previous)[0]?.name}`);
  await learner.start();

  const table = await until("a healthy cluster", () => kvctl(via, "cluster", "status"));
  expect(table).toMatch(/^learner +\w+ +follower +kvd \S+ +\d+ +healthy$/m);
  expect(table).toMatch(/^replica +\w+ +learner +kvd \S+ +\d+ +healthy$/m);
  await put(replica.clientUrl, "/key", "forwarded");
});
