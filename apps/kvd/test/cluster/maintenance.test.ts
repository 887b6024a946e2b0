// State comparison, learners and the cluster status, when members are down or differ.

import { join } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { kvctl, runKvctl, settingsIn } from "../../../../testing/harness/kvctl.ts";
import { newMember, startSingle, type Member } from "../../../../testing/harness/member.ts";
import { scrape } from "../../../../testing/harness/prometheus.ts";
import { until } from "../../../../testing/harness/until.ts";

/** Changes a value in a stopped member's snapshot and keeps the checksum valid, as a bug or bad RAM would. */
async function corruptSnapshot(member: Member, from: string, to: string): Promise<void> {
  const snapshotter = new Snapshotter(join(member.dataDir, "member/snap"), { fileSystem: nodeFileSystem });
  const snapshot = await snapshotter.load();
  const text = Buffer.from(snapshot?.data ?? []).toString();
  if (snapshot === null || !text.includes(from)) throw new Error(`no snapshot contains ${from}`);
  await snapshotter.save(snapshot.meta, Buffer.from(text.replace(from, to)));
}

async function v3({ clientUrl }: Member, method: string, body: object): Promise<Record<string, unknown>> {
  const response = await fetch(`${clientUrl}/v3/${method}`, { method: "POST", body: JSON.stringify(body) });
  return (await response.json()) as Record<string, unknown>;
}

async function rangeOf(member: Member): Promise<unknown> {
  return (await v3(member, "kv/range", { key: "AA==", range_end: "AA==" }))["kvs"];
}

function mismatchIs(value: number, members: readonly Member[]): Promise<unknown> {
  return until(`kv_state_mismatch ${value}`, async () => {
    const pages = await Promise.all(members.map(({ clientUrl }) => scrape(clientUrl)));
    return pages.every((page) => page.get("kv_state_mismatch") === value) || null;
  });
}

test("a snapshot from the leader keeps the revisions of v3 keys, and verify notices another version", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => ["--snapshot-count=5", "--feature-level=3"] });
  const leader = await cluster.leader();
  const [lagging] = cluster.others(leader) as [Member];
  const lease = await until(
    "level 4",
    async () => (await v3(leader, "lease/grant", { TTL: 9e9 }))["ID"] ?? null,
  );
  await lagging.process.kill("SIGTERM");
  for (const key of ["app", "app", "app/db", "/a/", "/a/_x", "/a/../b", "\xff\0", "\xff\0", "\xff\0"])
    await v3(leader, "kv/put", { key: btoa(key), value: btoa("\xfe"), lease });
  // The leader keeps 5,000 entries for its followers.
  for (let round = 0; round < 52; round++)
    await Promise.all(Array.from({ length: 100 }, () => put(leader.clientUrl, "/_filler", "x")));
  const expected = (await rangeOf(leader)) as Record<string, string>[];
  expect(expected).toHaveLength(6);

  await lagging.start();
  await lagging.process.logged(/from a snapshot of the leader/);
  expect(await until("the keys", async () => (await rangeOf(lagging)) ?? null)).toEqual(expected);
  await kvctl([leader], "cluster", "verify");

  await lagging.process.kill("SIGTERM");
  const { create_revision: created, mod_revision: modified } = expected.at(-1)!;
  await corruptSnapshot(
    lagging,
    `"Revisions":[${created},${modified},3]`,
    `"Revisions":[${created},${modified},4]`,
  );
  await lagging.start();
  expect(await runKvctl([leader], "cluster", "verify")).toMatchObject({ code: 6 });
});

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
  await using cluster = await startCluster(2, { flagsOf: () => ["--feature-level=3"] });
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
  expect(table).toMatch(/^Feature level: 4$/m);

  await kvctl([previous], "member", "promote", "replica");
  expect(await until("a healthy cluster", () => kvctl([previous], "cluster", "status"))).toMatch(
    /^replica +\w+ +follower /m,
  );
});

async function idOf({ clientUrl }: Member): Promise<string> {
  return JSON.parse(await (await fetch(`${clientUrl}/v2/stats/self`)).text()).id;
}

test("at level 4, no removal makes the quorum depend on a member that has just frozen", async () => {
  await using cluster = await startCluster(4, { flagsOf: () => ["--feature-level=3"] });
  await Promise.all(cluster.members.map((member) => member.process.logged(/raised the feature level/)));
  const leader = await cluster.leader();
  const [frozen, ...healthy] = cluster.others(leader) as [Member, Member, Member];
  const [frozenId, leaderId, ...ids] = await Promise.all([idOf(frozen), idOf(leader), ...healthy.map(idOf)]);
  const remove = (id: string) => kvctl([leader], "--no-sync", "member", "remove", id);
  frozen.process.signal("SIGSTOP");

  // Either removal is safe alone.
  const responses = await Promise.all(
    ids.map((id) => fetch(`${leader.clientUrl}/v2/members/${id}`, { method: "DELETE" })),
  );
  expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([204, 409]));
  await expect(remove(leaderId)).rejects.toThrow(`${frozenId} (${frozen.name})`);
  await remove(frozenId);
  await put(leader.clientUrl, "/key", "value");
});

test("status and verify fail for separate clusters, even if these have the same IDs", async () => {
  const url = "http://127.0.0.1:1";
  const same = ["--name=twin", `--initial-advertise-peer-urls=${url}`, `--initial-cluster=twin=${url}`];
  await using first = await startSingle(same);
  await using twin = await startSingle(same);
  await using other = await startSingle();
  const output = expect.stringContaining("different clusters");

  for (const second of [twin, other]) {
    expect(await runKvctl([first, second], "cluster", "status")).toMatchObject({ code: 5, output });
    expect(await runKvctl([first, second], "cluster", "verify")).toMatchObject({ code: 6, output });
  }
});

test("status reports a full memory budget until keys are deleted", async () => {
  await using member = await newMember("small");
  member.env = { ETCD_INITIAL_CLUSTER: `small=${member.peerUrl}`, NODE_OPTIONS: "--max-old-space-size=96" };
  await member.start();
  const directory = `${member.clientUrl}/v2/keys/big?noValueOnSuccess=true`;
  const body = new URLSearchParams({ value: "x".repeat(1_000_000) });
  // The heap bounds the number of writes, however long they take.
  for (let megabytes = 1; (await fetch(directory, { method: "POST", body })).ok; megabytes++)
    expect(megabytes).toBeLessThan(96);

  expect(await kvctl([member], "cluster", "status")).toMatch(/\((9\d|100)%\)\n.*rejecting writes/);
  await kvctl([member], "rm", "--recursive", "/big");
  await until(
    "headroom",
    async () => !(await kvctl([member], "cluster", "status")).includes("rejecting") || null,
  );
});

test("a small member limits the cluster only as a voter, and exits as a learner if the keys do not fit", async () => {
  await using voter = await startSingle(["--feature-level=3"]);
  await using small = await newMember("small");
  await until("level 4", async () => (await status()).includes("Feature level: 4") || null);
  const added = await kvctl([voter], "member", "add", "--learner", "--no-promote", "small", small.peerUrl);
  small.env = { ...settingsIn(added), NODE_OPTIONS: "--max-old-space-size=80" };
  await small.start();
  expect(await until("a healthy cluster", status)).not.toMatch(/ of 21\.5 MiB|limited by/);

  for (let i = 0; i < 26; i++) await put(voter.clientUrl, `/big/${i}`, "x".repeat(1_000_000));
  await small.process.logged(/code=learner-too-small/);
  await expect(kvctl([voter], "member", "promote", "small")).rejects.toThrow("too little memory");

  await small.crash();
  await kvctl([voter], "rm", "--recursive", "/big");
  await small.start();
  await until("the promotion", () => kvctl([voter], "member", "promote", "small"));
  await until(
    "the limit",
    async () => / of 21\.5 MiB.*\n.* limited by small \(/.test(await status()) || null,
  );

  function status(): Promise<string> {
    return kvctl([voter], "cluster", "status");
  }
});
