// The operator's drill, with kvctl only, under a write load and with authentication enabled.

import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { kvctl, settingsIn } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember, type Member } from "../../../../testing/harness/member.ts";
import { scrape } from "../../../../testing/harness/prometheus.ts";
import { until } from "../../../../testing/harness/until.ts";
import { WriteLoad } from "../../../../testing/harness/write-load.ts";

const ROOT = ["-u", "root:secret"];
const LAST_BACKUP = "kv_backup_last_success_timestamp_seconds";

interface Status {
  readonly name: string;
  readonly id: string;
  readonly role: string;
}

/** Waits until `cluster status` succeeds, as a rolling restart script does. */
async function healthyMembers(via: readonly Member[]): Promise<readonly Status[]> {
  const output = await until("a healthy cluster", () => kvctl(via, "cluster", "status", "-o", "json"));
  return JSON.parse(output).members;
}

test("backs up, replaces a member, transfers leadership, verifies, and restores a destroyed cluster", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => ["--feature-level=3"] });
  await using fresh = await newMember("m4");
  const [first, second, third] = cluster.members as [Member, Member, Member];
  const asRoot = (...args: string[]): Promise<string> => kvctl([first, second], ...ROOT, ...args);
  const backups = join(fresh.dir, "backups");

  await Promise.all(cluster.members.map((member) => member.process.logged(/raised the feature level/)));
  await asRoot("user", "add", "root:secret");
  await asRoot("auth", "enable");
  await Promise.all([
    asRoot("user", "add", "alice:wonder"),
    asRoot("role", "add", "app"),
    asRoot("set", "/app/_token", "t"),
  ]);
  await Promise.all([
    asRoot("role", "grant", "app", "--path", "/app/*", "--readwrite"),
    asRoot("user", "grant", "alice", "--roles", "app"),
    asRoot("role", "grant", "guest", "--path", "/load*", "--readwrite"),
  ]);
  const accounts = (): Promise<string[]> =>
    Promise.all(
      ["user list", "role list", "user get alice", "role get app", "role get guest"].map((line) =>
        asRoot(...line.split(" ")),
      ),
    );
  const accountsBefore = await accounts();

  const load = new WriteLoad([first.clientUrl, second.clientUrl], 2, 10);
  await using _ = { [Symbol.asyncDispose]: () => load.stop() };
  await load.more(200);

  // Back up over the network, from the member that is then replaced.
  await expect(kvctl([third], "backup", "--to", backups)).rejects.toThrow("Insufficient credentials");
  const acknowledgedBefore = load.acknowledged.size;
  const file = (await kvctl([third], ...ROOT, "backup", "--to", backups, "--keep", "1")).trim();
  const backupIndex: number = JSON.parse((await readFile(file, "utf8")).split("\n")[0] ?? "").index;

  // Replace the third member through a learner.
  const oldId = (await healthyMembers([first])).find(({ name }) => name === third.name)?.id ?? "";
  fresh.env = settingsIn(await asRoot("member", "add", "--learner", fresh.name, fresh.peerUrl));
  await fresh.start();
  expect(await healthyMembers([first])).toContainEqual(
    expect.objectContaining({ name: "m4", role: "follower" }),
  );
  await asRoot("member", "remove", oldId);
  await third.process.exit();
  await load.more(50);

  expect(await asRoot("member", "transfer-leader", "m4")).toMatch(/^The leader is now m4 /);
  expect(await healthyMembers([first])).toMatchObject([
    { role: "follower" },
    { role: "follower" },
    { role: "leader" },
  ]);
  await load.more(50);
  expect(await asRoot("cluster", "verify")).toContain("All members have the same state");
  expect((await scrape(fresh.clientUrl)).get(LAST_BACKUP)).toBeGreaterThan(0);
  await load.stop();
  expect(await load.differences(fresh.clientUrl)).toStrictEqual([]);

  // Destroy the cluster and restore it.
  const members = [first, second, fresh];
  await Promise.all(
    members.map((member) => member.crash().then(() => rm(member.dataDir, { recursive: true }))),
  );
  const restoreAndStart = async (member: Member): Promise<void> => {
    const target = ["--data-dir", member.dataDir, "--name", member.name, ...initialCluster(members)];
    await kvctl([], "restore", backups, ...target);
    await member.start();
  };
  await Promise.all(members.map(restoreAndStart));
  expect(await healthyMembers(members)).toHaveLength(3);

  // Exactly the writes after the backup are gone, and those include none that was acknowledged before it.
  const lost = (await load.differences(first.clientUrl)).map(({ expected }) => expected);
  const written = [...load.acknowledged.values()];
  expect(lost).toStrictEqual(written.filter(({ modifiedIndex }) => modifiedIndex > backupIndex));
  expect(lost.length).toBeGreaterThan(0);
  expect(written.slice(0, acknowledgedBefore).filter((node) => lost.includes(node))).toStrictEqual([]);
  expect(await accounts()).toStrictEqual(accountsBefore);
  expect(await kvctl(members, "-u", "alice:wonder", "get", "/app/_token")).toBe("t\n");
  await expect(kvctl(members, "get", "/app/_token")).rejects.toThrow("Insufficient credentials");
  expect(await asRoot("cluster", "verify")).toContain("All members have the same state");

  // A member that is restored a second time has forgotten its votes, so it must not rejoin.
  await fresh.crash();
  await rm(fresh.dataDir, { recursive: true });
  await expect(restoreAndStart(fresh)).rejects.toThrow("already-bootstrapped");

  // A second restore with the same flags continues above the indexes of the first, even without one member.
  const write = async (): Promise<number> =>
    JSON.parse(await asRoot("-o", "json", "set", "/app/fence", "v")).node.modifiedIndex;
  const lastIndex = await until("a write", write);
  for (const member of [first, second])
    await member.crash().then(() => rm(member.dataDir, { recursive: true }));
  await Promise.all([first, second].map(restoreAndStart));
  expect(await until("a write", write)).toBeGreaterThan(lastIndex);
}, 180_000);
