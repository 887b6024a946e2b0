// Follows the manual's ways from etcd 2.3.8 to kvd and back, with kvd's default settings. KV_ETCD_2 names the etcd binary.

import { join as joinPath } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { join, leave, startCluster, TestCluster } from "../../../../testing/harness/cluster.ts";
import { get, getJson, put } from "../../../../testing/harness/keys.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, IS_PUBLISHED, newMember, type Member } from "../../../../testing/harness/member.ts";
import { serverCommand, type Command } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const ETCD: Command = [process.env["KV_ETCD_2"] ?? ""];
const KVD = serverCommand();

/** Longer than a leader's interval between checks of the cluster version. */
const SETTLE_MS = 5_000;

async function plainMember(name: string, command: Command): Promise<Member> {
  const member = await newMember(name, command, { timeouts: "production" });
  member.initialLevel = null;
  return member;
}

/** Restarts a member with another program, and checks that it has the previous write and accepts another. */
async function switchTo(command: Command, member: Member, all: readonly Member[]): Promise<void> {
  await member.process.kill("SIGTERM");
  await member.spawn(initialCluster(all), command).logged(IS_PUBLISHED);
  await expectServing(member);
}

async function expectServing({ clientUrl, name }: Member): Promise<void> {
  await until("a write", () => put(clientUrl, `/by/${name}`, "x"));
  expect((await get(clientUrl, "/first")).value).toBe("1");
}

async function expectLevel0(members: readonly Member[]): Promise<void> {
  await delay(SETTLE_MS);
  for (const { clientUrl } of members)
    expect(await getJson(`${clientUrl}/kv/features`)).toMatchObject({ level: 0 });
}

describe.skipIf(ETCD[0] === "")("with etcd 2", () => {
  test("kvd replaces it member by member, and is rolled back", async () => {
    await using cluster = await startCluster(3, { command: ETCD, timeouts: "production" });
    const { members } = cluster;
    await put(members[0]!.clientUrl, "/first", "1");

    for (const member of members) await switchTo(KVD, member, members);
    await expectLevel0(members);

    for (const member of members) await switchTo(ETCD, member, members);
  });

  test("the cluster moves to new machines with kvd, and back", async () => {
    await using cluster = await startCluster(1, { command: ETCD });
    const [first] = cluster.members as [Member];
    await using kvd = await plainMember("kvd", KVD);
    await using last = await plainMember("last", ETCD);
    await put(first.clientUrl, "/first", "1");

    await join([first], kvd);
    await leave(kvd, first);
    await expectServing(kvd);
    await expectLevel0([kvd]);

    await join([kvd], last);
    await expectServing(last);
  });

  test.for([
    ["is removed", []],
    ["is removed", ["--initial-cluster-state=new", "--initial-feature-level=3"]],
    ["is replaced in place", []],
  ] as const)(
    "a cluster that it has founded with kvd stays at level 0 after it %s (%j)",
    async ([fate, flags]) => {
      await using cluster = new TestCluster(
        await Promise.all([plainMember("a", KVD), plainMember("b", KVD), plainMember("etcd", ETCD)]),
      );
      const [a, b, etcd] = cluster.members as [Member, Member, Member];
      const list = initialCluster(cluster.members);
      await Promise.all([etcd.start(list), ...[a, b].map((member) => member.start([...list, ...flags]))]);
      await put(a.clientUrl, "/first", "1");

      if (fate === "is removed") await leave(a, etcd);
      else {
        await switchTo(KVD, etcd, cluster.members);
        await switchTo(KVD, etcd, cluster.members); // its own attributes are no longer etcd's
      }
      await expectLevel0([a, b]);

      for (const member of [a, b]) await switchTo(ETCD, member, cluster.members);
    },
  );

  test("three members return from level 4 through a restore", async () => {
    await using source = await plainMember("source", KVD);
    await source.start(initialCluster([source]));
    expect(await getJson(`${source.clientUrl}/kv/features`)).toMatchObject({ level: 4 });
    await put(source.clientUrl, "/first", "1");
    const backups = joinPath(source.dir, "backups");
    await kvctl([source], "backup", "--to", backups);
    await using cluster = new TestCluster(
      await Promise.all(["a", "b", "c"].map((name) => plainMember(name, KVD))),
    );
    const { members } = cluster;
    const list = initialCluster(members);

    for (const { name, dataDir } of members)
      await kvctl([], "restore", backups, "--data-dir", dataDir, "--level", "0", "--name", name, ...list);
    await Promise.all(members.map((member) => member.start(list)));
    await expectLevel0(members);

    for (const member of members) await switchTo(ETCD, member, members);
  });
});
