// Getting data back: backups, a majority that is lost for good, and directories that go between kvd and
// etcd. docs/guide/recovery.md describes the procedures that are carried out here.

import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";
import { startCluster } from "./harness/cluster.ts";
import { get, getJson, keys, put } from "./harness/keys.ts";
import { addMember, memberIds } from "./harness/members.ts";
import { initialCluster, Member, newMember, startSingle } from "./harness/member.ts";
import { isInstalled, outputOf } from "./harness/programs.ts";
import type { Node } from "./harness/keys.ts";
import { until } from "./harness/until.ts";
import { WriteLoad } from "./harness/write-load.ts";

const KVCTL = join(import.meta.dirname, "..", "..", "kvctl", "dist", "main.js");
const FORCE = "--force-new-cluster";

/** Keys and values with their indexes below `path`. */
async function tree(baseUrl: string, path: string): Promise<readonly Node[]> {
  const { body } = await keys("GET", baseUrl, `${path}?recursive=true&sorted=true&quorum=true`);
  return body.node?.nodes ?? [];
}

/** What was acknowledged before the copy was begun is in the restored member, and it becomes a cluster again. */
async function expectRestored(
  restored: Member,
  acknowledged: ReadonlyMap<string, Node>,
  extraFlags: readonly string[] = [],
): Promise<void> {
  const flags = [...initialCluster([restored]), ...extraFlags];
  await restored.start([...flags, FORCE]);
  const found = new Map((await tree(restored.clientUrl, "/load")).map((node) => [node.key, node]));
  expect(
    [...acknowledged].filter(([key, node]) => found.get(key)?.modifiedIndex !== node.modifiedIndex),
  ).toEqual([]);

  await restored.process.kill("SIGTERM");
  await restored.start(flags);
  await using second = await newMember("second");
  await addMember(restored.clientUrl, second.peerUrl);
  await second.start([...initialCluster([restored, second]), "--initial-cluster-state", "existing"]);

  const after = await put(second.clientUrl, "/after", "restored");
  expect(await until("the write", () => get(restored.clientUrl, "/after"))).toStrictEqual(after);
  expect(await tree(second.clientUrl, "/load")).toStrictEqual(await tree(restored.clientUrl, "/load"));

  await using third = await newMember("third");
  const all = [restored, second, third];
  await addMember(restored.clientUrl, third.peerUrl);
  await third.start([...initialCluster(all), "--initial-cluster-state", "existing"]);
  await expectVotersAreMembers(all);
  await restored.crash();
  const alive = [second, third];
  const last = await until("a write without the restored member", () => put(third.clientUrl, "/last", "1"));
  expect(await until("the write", () => get(second.clientUrl, "/last"))).toStrictEqual(last);
  await expectVotersAreMembers(alive);
}

/** Whom the leader counts is who belongs to the cluster as each of the members knows it. */
async function expectVotersAreMembers(alive: readonly Member[]): Promise<void> {
  const voters = await until("a leader that tells its voters", async () => {
    for (const { clientUrl } of alive) {
      const vars = await getJson<{ "raft.status": { progress: object } }>(`${clientUrl}/debug/vars`);
      const ids = Object.keys(vars["raft.status"].progress);
      if (ids.length > 0) return ids;
    }
    return null;
  });
  for (const { clientUrl } of alive)
    expect([...(await memberIds(clientUrl)).values()].toSorted()).toEqual(voters.toSorted());
}

test("a backup of a member under load is restored with all that was acknowledged before it", async () => {
  await using server = await startSingle(["--snapshot-count", "100"]);
  await using restored = await newMember("restored");
  const load = new WriteLoad([server.clientUrl], 4);
  await load.more(250);
  const acknowledged = new Map(load.acknowledged);

  const words = ["backup", "--data-dir", server.dataDir, "--backup-dir", restored.dataDir];
  expect(await outputOf(process.execPath, [KVCTL, ...words])).toBe("");
  await load.stop();
  await server.crash();

  await expectRestored(restored, acknowledged);
});

test.runIf(isInstalled("etcdctl", ["version"]))("etcdctl makes a backup of kvd's directory", async () => {
  await using server = await startSingle(["--snapshot-count", "100"]);
  await using restored = await newMember("restored");
  const load = new WriteLoad([server.clientUrl], 4);
  await load.more(250);
  await load.stop();
  await server.process.kill("SIGTERM");

  const words = ["backup", "--data-dir", server.dataDir, "--backup-dir", restored.dataDir];
  await outputOf("etcdctl", words, { ETCDCTL_API: "2" });

  // The etcdctl of 3.4 always adds an empty v3 database to the copy.
  await expectRestored(restored, load.acknowledged, ["--take-over-v3-data"]);
});

test("the last member of a lost majority goes on alone and is joined by new ones", async () => {
  await using cluster = await startCluster(3);
  const leader = await cluster.leader();
  const written = await put(leader.clientUrl, "/before", "the loss");
  const [survivor, other] = cluster.others(leader);
  if (survivor === undefined || other === undefined) throw new Error("no followers");
  await until("the write to arrive", () => get(survivor.clientUrl, "/before"));
  await Promise.all([leader.crash(), other.crash()]);
  await expect(put(survivor.clientUrl, "/refused", "x", { timeoutMs: 1_000 })).rejects.toThrow();
  await survivor.process.kill("SIGTERM");

  await survivor.start([FORCE]);

  expect(survivor.process.log).toContain(`members that are added look for it at ${survivor.peerUrl}: `);
  expect(await get(survivor.clientUrl, "/before")).toStrictEqual(written);
  expect([...(await memberIds(survivor.clientUrl)).keys()]).toEqual([survivor.name]);
  await survivor.process.kill("SIGTERM");
  await survivor.start();
  await using added = await newMember("added");
  await addMember(survivor.clientUrl, added.peerUrl);
  await added.start([...initialCluster([survivor, added]), "--initial-cluster-state", "existing"]);
  const after = await put(added.clientUrl, "/after", "the loss");
  expect(await until("the write", () => get(survivor.clientUrl, "/after"))).toStrictEqual(after);
});

test("a backup in the place of one member is told of, while the others go on", async () => {
  await using cluster = await startCluster(3);
  const leader = await cluster.leader();
  const [member] = cluster.others(leader);
  if (member === undefined) throw new Error("no followers");
  await put(leader.clientUrl, "/a", "1");
  const copy = join(member.dir, "backup");
  await outputOf(process.execPath, [KVCTL, "backup", "--data-dir", member.dataDir, "--backup-dir", copy]);
  await member.process.kill("SIGTERM");
  await rm(member.dataDir, { recursive: true });
  await rename(copy, member.dataDir);

  await member.start([FORCE]);

  await member.process.logged(/ E \| etcdserver: the former cluster goes on at /);
});

test("a majority that was only cut off from a forced member ends when it reaches that one, and can go on without it", async () => {
  await using cluster = await startCluster(3);
  const [one, two, three] = cluster.members;
  if (one === undefined || two === undefined || three === undefined) throw new Error("no members");
  const others = [two, three];
  // As on two sides of a broken network: none of one side runs while the other does.
  await Promise.all(cluster.members.map((member) => member.process.kill("SIGTERM")));
  await one.start([FORCE]);
  await one.process.kill("SIGTERM");
  await Promise.all(others.map((member) => member.start()));
  const written = await put(two.clientUrl, "/meanwhile", "1");

  await one.start();

  for (const member of others) {
    expect(await member.process.exit()).toStrictEqual({ code: 0, signal: null });
    // In this order: who reads only the end must not delete what the majority has agreed on.
    expect(member.process.log).toMatch(
      /the data-dir used by this member must be removed\.\n.* N \| etcdserver: but if nobody has removed this member, /,
    );
  }
  await one.process.kill("SIGTERM");
  await Promise.all(others.map((member) => member.start()));
  expect(await until("the write", () => get(three.clientUrl, "/meanwhile"))).toStrictEqual(written);
});

test("a flag that is left from a restore does not end the cluster at the next restart", async () => {
  await using cluster = await startCluster(3);
  const [one, ...others] = cluster.members;
  const [second] = others;
  if (one === undefined || second === undefined) throw new Error("no members");
  await one.process.kill("SIGTERM");
  const written = await until("a write without it", () => put(second.clientUrl, "/meanwhile", "1"));

  const refused = one.spawn([FORCE]);

  expect(await refused.exit()).toStrictEqual({ code: 1, signal: null });
  expect(refused.log).toMatch(/ C \| etcdmain: --force-new-cluster would end a cluster that runs: member /);
  expect(await get(second.clientUrl, "/meanwhile")).toStrictEqual(written);
  await one.start();
  expect(await until("the write", () => get(one.clientUrl, "/meanwhile"))).toStrictEqual(written);
  expect((await memberIds(second.clientUrl)).size).toBe(3);
});

test("a flag that was there at the last start does not end a cluster that was switched off as a whole", async () => {
  await using one = await startSingle([FORCE]);
  await using two = await newMember("two");
  await addMember(one.clientUrl, two.peerUrl);
  await two.start([...initialCluster([one, two]), "--initial-cluster-state", "existing"]);
  const written = await put(two.clientUrl, "/before", "1");
  await Promise.all([one.crash(), two.crash()]);

  await one.spawn([FORCE]).logged(/--force-new-cluster does nothing: /);
  await two.start();

  expect(await until("the write", () => get(one.clientUrl, "/before"))).toStrictEqual(written);
  expect((await memberIds(one.clientUrl)).size).toBe(2);

  // Whoever means it starts once without the flag.
  await Promise.all([one.crash(), two.crash()]);
  await one.spawn().logged(/restarting member /);
  await one.crash();
  await one.start([FORCE]);
  expect(await get(one.clientUrl, "/before")).toStrictEqual(written);
  expect((await memberIds(one.clientUrl)).size).toBe(1);
});

test.runIf(isInstalled("etcd", ["--version"]))(
  "etcd 3.4 starts on a directory of kvd that has no snapshots, and kvd takes it back on request",
  async () => {
    await using server = await startSingle();
    const written = await put(server.clientUrl, "/from-kvd", "1");
    await server.process.kill("SIGTERM");

    await using etcd = new Member({
      name: server.name,
      dir: server.dir,
      clientUrl: server.clientUrl,
      peerUrl: server.peerUrl,
      command: ["etcd", "--enable-v2=true"],
    });
    await etcd.start();
    expect(await get(etcd.clientUrl, "/from-kvd")).toStrictEqual(written);
    const byEtcd = await put(etcd.clientUrl, "/from-etcd", "2");
    await etcd.process.kill("SIGTERM");

    const refused = server.spawn();
    expect(await refused.exit()).toStrictEqual({ code: 1, signal: null });
    expect(refused.log).toContain(" C | etcdmain: experimental-v3demo cannot be disabled once it is enabled");
    await server.start(["--take-over-v3-data"]);
    expect(await get(server.clientUrl, "/from-kvd")).toStrictEqual(written);
    expect(await get(server.clientUrl, "/from-etcd")).toStrictEqual(byEtcd);
    await until("a cluster version of our own", async () => {
      const { etcdcluster } = await getJson<{ etcdcluster: string }>(`${server.clientUrl}/version`);
      return etcdcluster === "2.3.0" ? true : null;
    });
  },
);

test("a member that has come back as a cluster of its own is not called healthy", async () => {
  await using cluster = await startCluster(3);
  const [lost, asked] = cluster.members as [Member, Member];
  await lost.crash();
  await rm(lost.dataDir, { recursive: true });
  await lost.start(initialCluster([lost]));
  await until("a leader", () => put(asked.clientUrl, "/a", "1"));
  const kvctl = [
    KVCTL,
    "--endpoints",
    `${lost.clientUrl},${asked.clientUrl}`,
    "--timeout",
    "20s",
    "--total-timeout",
    "60s",
  ];

  const lines = await outputOf(process.execPath, [...kvctl, "cluster-health"]);
  const table = await outputOf(process.execPath, [...kvctl, "-o", "table", "cluster-health"]);

  expect(lines).toContain(`is unhealthy: another cluster answers at ${lost.clientUrl};`);
  expect(lines.match(/got healthy result/g)).toHaveLength(2);
  expect(table.split("\n").find((row) => row.includes(lost.clientUrl))).toMatch(/other cluster +no /);
  const page = await getJson<{ members: unknown[] }>(`${asked.clientUrl}/ui/api/cluster`);
  expect(page.members).toContainEqual(
    expect.objectContaining({ clientUrls: [lost.clientUrl], isReachable: false }),
  );
});
