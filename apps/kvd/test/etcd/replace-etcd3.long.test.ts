// Starts `kvd --replace-etcd3` on the directories of real etcd members.

import { hash } from "node:crypto";
import { globSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { lostKeys, putKeys } from "../../../../testing/harness/acknowledged-writes.ts";
import { ETCD_35, Etcd3Cluster } from "../../../../testing/harness/etcd3-cluster.ts";
import { IS_PUBLISHED, type Member } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const PATIENT = { timeoutMs: 120_000 };
const POLL = { timeout: PATIENT.timeoutMs };
const AS_APP = "--user=app:secret";

describe.skipIf(ETCD_35 === "" || !isInstalled("etcd"))("kvd --replace-etcd3", { timeout: 300_000 }, () => {
  test("continues where three members stopped, one of which lags", async () => {
    await using cluster = await Etcd3Cluster.start(3);
    const [first, , lagging] = cluster.members as [Member, Member, Member];
    const lease = await seed(cluster);
    await cluster.etcdctl("auth enable");
    await cluster.etcdctl("put quiet before");
    const resumeAt = (await headerOf(cluster))["Revision"]! + 1n;
    await lagging.process.kill("SIGTERM");
    await until("a write", () => cluster.etcdctl("put /app/late 1"), PATIENT);
    await cluster.etcdctl("del /app/a/b");
    const [keys, members, header] = [
      await keysOf(cluster),
      await membersOf(cluster),
      await headerOf(cluster),
    ];
    const token = await cluster.login(first.clientUrl);
    await cluster.stop();
    const files = cluster.members.map(({ dataDir }) => digestsOf(dataDir));

    await cluster.startKvd();

    await expectSeeded(cluster, keys, lease);
    expect(await membersOf(cluster)).toBe(members);
    const next = await headerOf(cluster);
    expect(next).toMatchObject({ ClusterID: header["ClusterID"], MemberID: header["MemberID"] });
    expect(next["RaftTerm"]).toBeGreaterThan(header["RaftTerm"]!);
    expect(next["Revision"]).toBeGreaterThanOrEqual(header["Revision"]!);
    // This error makes clients log in again.
    const stale = cluster.send("POST", `${first.clientUrl}/v3/kv/range`, { key: "AA==" }, token);
    await expect(stale).rejects.toThrow("etcdserver: invalid auth token");
    await using watch = cluster.spawnEtcdctl(`watch quiet --rev=${resumeAt}`, lagging.clientUrl);
    await cluster.etcdctl("put quiet after");
    await expect.poll(() => watch.output, POLL).toBe("PUT\nquiet\nafter\n");
    expect(cluster.members.map((member) => digestsOf(setAsideOf(member)))).toStrictEqual(files);
  });

  test("takes over etcd 3.4 with v2 keys, a learner and --wal-dir", async () => {
    await using cluster = await Etcd3Cluster.start(1, {
      etcd: "etcd",
      flagsOf: ({ dir }) => ["--enable-v2=true", `--wal-dir=${join(dir, "wal")}`],
    });
    const [voter, learner] = [cluster.members[0]!, await cluster.newMember()];
    await cluster.etcdctl(`member add ${learner.name} --learner --peer-urls=${learner.peerUrl}`);
    await cluster.spawnEtcd(learner, "--initial-cluster-state=existing").logged(IS_PUBLISHED, PATIENT);
    await cluster.send("PUT", `${voter.clientUrl}/v2/keys/legacy/key?value=v2`);
    const lease = await seed(cluster);
    const [keys, members] = [await keysOf(cluster), await membersOf(cluster)];
    await cluster.etcdctl("auth enable");
    await cluster.stop();
    const walFiles = Object.values(digestsOf(join(voter.dir, "wal")));

    await cluster.startKvd();
    await expectEtcdToFail(cluster, "--wal-dir=");
    expect(voter.process.log).not.toContain("unused-wal");

    expect(await membersOf(cluster)).toBe(members);
    const [learnerId] = /^\w+(?=.*true$)/m.exec(members)!;
    await until("the promotion", () => cluster.etcdctl(`member promote ${learnerId}`), PATIENT);
    await expectSeeded(cluster, keys, lease);
    expect(await cluster.etcdctl("get /legacy/key")).toBe("/legacy/key\nv2\n");
    expect(Object.values(digestsOf(voter.dir))).toEqual(expect.arrayContaining(walFiles));
  });

  // With v2 keys, kvd could not evaluate the transaction, and would exit.
  test("keeps the last requests that etcd 3.4 applied", async () => {
    await using cluster = await Etcd3Cluster.start(1, { etcd: "etcd" });
    const lease = await seed(cluster);
    const keys = await keysOf(cluster);
    // etcd 3.4 does not save its consistent index for these three requests.
    const [, emptyLease] = (await cluster.etcdctl("lease grant 800")).split(" ");
    const key = btoa("/app/never");
    await cluster.send("POST", `${cluster.endpoints[0]}/v3/kv/txn`, {
      compare: [{ key, target: "VERSION", version: 1 }],
      success: [{ request_put: { key } }],
    });
    await cluster.etcdctl("auth enable");
    await cluster.stop();

    await cluster.startKvd();

    await expectSeeded(cluster, keys, lease);
    expect(await cluster.etcdctl(`lease timetolive ${emptyLease}`)).toContain("TTL(800s)");
  });

  test.each([
    ["3.4", "etcd"],
    ["3.5", ETCD_35],
  ])("etcd %s exits at the fence, and kvd without the database", async (_, etcd) => {
    await using cluster = await Etcd3Cluster.start(1, { etcd });
    const member = cluster.members[0]!;
    await cluster.stop();
    await cluster.startKvd();
    await cluster.stop();
    const [own, aside] = [join(member.dataDir, "member"), join(setAsideOf(member), "member")];
    renameSync(
      globSync(join(own, "wal", "*.wal"))[0]!,
      join(aside, "wal", "7fffffffffffffff-0000000000000000.wal"),
    );
    rmSync(own, { recursive: true });
    renameSync(aside, own);

    await expect(cluster.startEtcd()).rejects.toThrow(/^exited/);
    expect(member.process.log).toContain("wal: crc mismatch");

    rmSync(join(own, "snap", "db"));
    await expect(cluster.startKvd()).rejects.toThrow(/^exited/);
    expect(member.process.log).toContain("db is missing");
  });

  test("opens directories from etcdutl snapshot restore", async () => {
    await using cluster = await Etcd3Cluster.start(2);
    const lease = await seed(cluster);
    await cluster.etcdctl("auth enable");
    const [keys, file] = [await keysOf(cluster), join(cluster.dir, "snapshot.db")];
    await cluster.etcdctl(`snapshot save ${file}`);
    await cluster.stop("SIGKILL");
    await cluster.restore(file, "--bump-revision=1000000", "--mark-compacted");

    await cluster.startKvd();
    await expectEtcdToFail(cluster);

    await expectSeeded(cluster, keys, lease);
    expect((await headerOf(cluster))["Revision"]).toBeGreaterThan(1_000_000);
  });

  test("changes no file after SIGKILL under load, and loses no write after the remedy", async () => {
    // The interval keeps the last writes out of every database. With the default, that is only likely.
    await using cluster = await Etcd3Cluster.start(3, { flagsOf: () => ["--backend-batch-interval=1h"] });
    await cluster.etcdctl("auth enable");
    await using writes = putKeys(cluster, 0);
    await writes.advance(100);
    await cluster.stop("SIGKILL");
    const files = digestsOf(cluster.dir);
    const onRejected = vi.fn<() => void>(() => expect(digestsOf(cluster.dir)).toStrictEqual(files));

    await cluster.takeOver(onRejected);

    expect(onRejected).toHaveBeenCalledOnce();
    await writes.advance(10);
    expect(await lostKeys(cluster, writes)).toStrictEqual([]);
  });
});

/** Adds the user `app` and its keys, and returns the ID of their lease. */
async function seed(cluster: Etcd3Cluster): Promise<string> {
  await cluster.addUser("app", { readwrite: ["/app/*"], password: "secret" });
  const [, lease = ""] = (await cluster.etcdctl("lease grant 900")).split(" ");
  const puts = ["a 1", "a 2", "a/b 3", "deleted 4", `lock 5 --lease=${lease}`];
  for (const put of puts) await cluster.etcdctl(`put /app/${put}`);
  await cluster.etcdctl("del /app/deleted");
  return lease;
}

async function expectSeeded(cluster: Etcd3Cluster, keys: string, lease: string): Promise<void> {
  for (const url of cluster.endpoints) expect(await keysOf(cluster, url)).toBe(keys);
  expect(await cluster.etcdctl(`lease keep-alive --once ${lease} ${AS_APP}`)).toContain("TTL(900)");
  await expect(cluster.etcdctl(`get /app ${AS_APP}`)).rejects.toThrow("permission denied");
  const anonymous = cluster.send("POST", `${cluster.endpoints[0]}/v3/kv/range`, { key: btoa("/app/a") });
  await expect(anonymous).rejects.toThrow(/user name is empty|permission denied/);
}

/** Stops kvd, starts etcd as if by accident, and starts kvd again. */
async function expectEtcdToFail(cluster: Etcd3Cluster, ...flags: string[]): Promise<void> {
  await cluster.stop();
  for (const member of cluster.members)
    await expect(cluster.spawnEtcd(member, ...flags).logged(IS_PUBLISHED, PATIENT)).rejects.toThrow(
      /^exited \(\{"code":[1-9]/,
    );
  await cluster.startKvd();
}

/** Returns the keys of `app`, with their revisions, versions and leases. */
async function keysOf(cluster: Etcd3Cluster, url?: string): Promise<string> {
  const output = await until("the keys", () => cluster.etcdctl("get --prefix /app/ -w=fields", url), PATIENT);
  expect(output).toContain('"Key"');
  return output.slice(output.indexOf('"Key"'));
}

function membersOf(cluster: Etcd3Cluster): Promise<string> {
  return cluster.etcdctl("member list");
}

async function headerOf(cluster: Etcd3Cluster): Promise<Record<string, bigint>> {
  const fields = (await cluster.etcdctl("get absent -w=fields")).matchAll(/^"(\w+)" : (\d+)$/gm);
  return Object.fromEntries([...fields].map(([, name, value = ""]) => [name, BigInt(value)]));
}

function setAsideOf({ dataDir }: Member): string {
  const found = globSync(join(dataDir, "replaced-etcd3-*"));
  expect(found).toHaveLength(1);
  return found[0]!;
}

/** Returns the digest of each file by its relative path. */
function digestsOf(dir: string): Record<string, string> {
  const paths = readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [relative(dir, path), hash("sha1", readFileSync(path))]));
}
