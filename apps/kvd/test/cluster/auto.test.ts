// Members with --initial-cluster-state auto, whose flags never change.

import { globSync } from "node:fs";
import { readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { TestCluster } from "../../../../testing/harness/cluster.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember, startSingle, type Member } from "../../../../testing/harness/member.ts";
import { memberIds, removeMember } from "../../../../testing/harness/members.ts";
import { SteadyWriters, type WriteInOrder } from "../../../../testing/harness/steady-writers.ts";
import { until } from "../../../../testing/harness/until.ts";
import { getJson, keys, put } from "../../../../testing/harness/keys.ts";

const AUTO = ["--initial-cluster-state=auto", "--feature-level=3"];

async function statusOf(url: string, init?: RequestInit): Promise<number> {
  const response = await fetch(url, init);
  await response.arrayBuffer();
  return response.status;
}

/** A learner is not ready, so this also waits for the promotion. */
async function startVoter(member: Member, flags: readonly string[]): Promise<void> {
  member.spawn(flags);
  const isReady = async () => (await statusOf(`${member.clientUrl}/readyz`)) === 200 || null;
  await until(`${member.name} to be ready`, isReady);
}

function writerAt({ clientUrl }: Member): WriteInOrder {
  return async (directory, value) => {
    const status = await statusOf(`${clientUrl}/v2/keys${directory}?value=${value}`, { method: "POST" });
    if (status !== 201) throw new Error(`status ${status}`);
  };
}

test(
  "loses no write while each of three members is wiped and two more join",
  { timeout: 180_000 },
  async () => {
    await using cluster = new TestCluster(
      await Promise.all(["a", "b", "c", "d", "e"].map((name) => newMember(name))),
    );
    const listed = cluster.members.slice(0, 3);
    const flags = [...initialCluster(listed), "--initial-cluster-state=auto", "--initial-feature-level=3"];
    await Promise.all(listed.map((member) => startVoter(member, flags)));
    const firstIds = await memberIds((await cluster.leader(listed)).clientUrl);
    const load = new SteadyWriters(listed.map(writerAt), 20);

    try {
      for (const member of listed) {
        await load.more(20);
        await member.crash();
        await rm(member.dataDir, { recursive: true });
        await startVoter(member, flags);
      }
      await Promise.all(cluster.members.slice(3).map((member) => startVoter(member, flags)));
      await load.more(20);
    } finally {
      await load.stop();
    }

    for (const { clientUrl, name } of cluster.members) {
      expect(await load.faults(clientUrl)).toStrictEqual({ lost: [], duplicated: [] });
      const ids = await memberIds(clientUrl);
      expect([...ids.keys()].toSorted()).toStrictEqual(["a", "b", "c", "d", "e"]);
      expect(ids.get(name)).not.toBe(firstIds.get(name));
      expect(await getJson(`${clientUrl}/kv/features`)).toMatchObject({ level: 4 });
    }
  },
);

test("empty members join a restored one, but a second restored one exits", { timeout: 120_000 }, async () => {
  await using source = await startSingle(["--feature-level=3"]);
  const file = join(source.dir, "backup");
  await kvctl([source], "set", "/a", "kept");
  await kvctl([source], "user", "add", "root:secret");
  await kvctl([source], "auth", "enable");
  await kvctl([source], "--username", "root:secret", "backup", "--to", file);
  await using a = await newMember("a");
  await using b = await newMember("b");
  await using c = await newMember("c");
  const flags = [...initialCluster([a, b, c]), ...AUTO];
  for (const { dataDir } of [a, c]) await kvctl([source], "restore", file, "--data-dir", dataDir);

  await Promise.all([a, b].map((member) => startVoter(member, flags)));
  await c.spawn(flags).exit();
  expect(c.process.log).toContain("code=restored-as-single-member");
  await rm(c.dataDir, { recursive: true });
  await startVoter(c, flags);

  expect(await kvctl([c], "--username", "root:secret", "get", "/a")).toBe("kept\n");
});

test("the audit log records a join, a replacement and a wrong token", { timeout: 120_000 }, async () => {
  await using a = await newMember("a");
  await using b = await newMember("b");
  await using c = await newMember("c");
  await using d = await newMember("d");
  const file = join(a.dir, "audit.log");
  const flags = [...initialCluster([a, b]), ...AUTO, `--audit-log=${file}`];
  const recordOf = (expected: object) =>
    expect
      .poll(async () => (await readFile(file, "utf8")).match(/.*\n/g)?.map((line) => JSON.parse(line)), {
        timeout: 30_000,
      })
      .toContainEqual(expect.objectContaining({ operation: "POST /kv/join", ...expected }));
  const idOfC = async () => (await memberIds(c.clientUrl)).get("c");
  await Promise.all([a, b].map((member) => startVoter(member, flags)));

  await startVoter(c, flags);
  const first = await idOfC();
  await c.crash();
  await rm(c.dataDir, { recursive: true });
  await startVoter(c, flags);

  const joiner = { name: "c", peerURLs: [c.peerUrl] };
  await recordOf({ outcome: "ok", details: { ...joiner, adds: first, removes: null } });
  await recordOf({ outcome: "ok", details: { ...joiner, adds: await idOfC(), removes: first } });
  d.spawn([...flags, "--initial-cluster-token=other"]);
  await recordOf({ outcome: "denied", details: { name: "d", peerURLs: [d.peerUrl] } });
});

test("a waiting member is live, rejects clients and stops on SIGTERM", async () => {
  await using member = await newMember("a");
  await using absent = await newMember("b");

  await member.spawn([...initialCluster([member, absent]), ...AUTO]).logged(/code=waiting-for-cluster/);

  expect(await statusOf(`${member.clientUrl}/livez`)).toBe(200);
  expect(await statusOf(`${member.clientUrl}/readyz`)).toBe(503);
  expect(await statusOf(`${member.clientUrl}/v2/keys/a`)).toBe(503);
  // A client of the v3 JSON API fails over after a timeout, but not after an error.
  const range = fetch(`${member.clientUrl}/v3/kv/range`, {
    method: "POST",
    signal: AbortSignal.timeout(500),
  });
  await expect(range).rejects.toMatchObject({ name: "TimeoutError" });
  expect(await member.process.kill("SIGTERM")).toMatchObject({ signal: "SIGTERM" });
});

test.each([false, true])(
  "a returning volume is set aside, but a removed member stays out (--wal-dir: %s)",
  async (hasWalDir) => {
    await using cluster = new TestCluster(await Promise.all(["a", "b", "c"].map((name) => newMember(name))));
    const [a, b, c] = cluster.members as [Member, Member, Member];
    const shared = [...initialCluster(cluster.members), ...AUTO];
    const [volume, unmounted] = [join(c.dir, "volume"), join(c.dir, "unmounted")];
    const flags = [...shared, `--data-dir=${volume}/data`, ...(hasWalDir ? [`--wal-dir=${volume}/wal`] : [])];
    await Promise.all([startVoter(a, shared), startVoter(b, shared), startVoter(c, flags)]);
    await put(c.clientUrl, "/key", "kept");
    await c.process.kill("SIGTERM");
    await rename(volume, unmounted);
    await startVoter(c, flags);
    await c.process.kill("SIGTERM");
    await rm(volume, { recursive: true });
    await rename(unmounted, volume);

    await startVoter(c, flags);

    expect((await keys("GET", c.clientUrl, "/key")).body.node?.value).toBe("kept");
    expect((await memberIds(c.clientUrl)).size).toBe(3);
    const oldSegments = hasWalDir ? "wal/.replaced-*/*.wal" : "data/replaced-*/member/wal/*.wal";
    expect(globSync(oldSegments, { cwd: volume })).toHaveLength(1);

    const id = (await memberIds(c.clientUrl)).get("c")!;
    await c.process.kill("SIGTERM");
    await until("the removal", () => removeMember(a.clientUrl, id).then(() => true));
    expect(await c.spawn(flags).exit()).toMatchObject({ code: 0 });
    expect(globSync(oldSegments, { cwd: volume })).toHaveLength(1);
  },
);
