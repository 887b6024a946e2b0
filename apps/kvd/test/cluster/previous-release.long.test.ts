// Tests that the previous release shares a cluster and its data directories with this one.

import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { get, getJson } from "../../../../testing/harness/keys.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { IS_PUBLISHED, newMember, startSingle, type Member } from "../../../../testing/harness/member.ts";
import { buildPreviousRelease } from "../../../../testing/harness/previous-release.ts";
import { serverCommand } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";
import { V3Load } from "../v3-load.ts";

/** A new cluster would otherwise have level 4, which the previous release does not support. */
const FLAGS = ["--initial-feature-level=0", "--feature-level=3"];

let [dir, released] = ["", ""];
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "kv-release-"));
  released = await buildPreviousRelease(dir);
}, 900_000);
afterAll(() => rm(dir, { recursive: true, force: true }));

/** Puts binary values and text of the sizes at which the store changes their form. */
async function putValues({ clientUrl }: Member): Promise<void> {
  for (const sizeBytes of [127, 128, 8_192, 500_000]) {
    const values = [randomBytes(sizeBytes), Buffer.alloc(sizeBytes, "x"), Buffer.alloc(sizeBytes, "é")];
    for (const [i, value] of values.entries()) {
      const body = JSON.stringify({
        key: btoa(`/values/${sizeBytes}-${i}`),
        value: value.toString("base64"),
      });
      await until(
        "a put",
        async () => (await fetch(`${clientUrl}/v3/kv/put`, { method: "POST", body })).ok || null,
      );
    }
  }
}

async function expectEqualHashes({ clientUrl }: Member): Promise<void> {
  const { equal } = await until("the hashes of all members", async () => {
    const response = await fetch(`${clientUrl}/kv/verify`, { method: "POST" });
    const report = (await response.json()) as { equal: boolean; members: Record<string, string | null> };
    return response.ok && !Object.values(report.members).includes(null) ? report : null;
  });
  expect(equal).toBe(true);
}

function reaches(level: number, ...members: Member[]): Promise<void> {
  return expect
    .poll(() => Promise.all(members.map(({ clientUrl }) => getJson(`${clientUrl}/kv/features`))))
    .toMatchObject(members.map(() => ({ level })));
}

test.for(["SIGTERM", "SIGKILL"] as const)(
  "each member is rolled back and upgraded again after %s",
  { timeout: 600_000 },
  async (signal) => {
    await using cluster = await startCluster(3, { flagsOf: () => FLAGS });
    const urls = cluster.members.map(({ clientUrl }) => clientUrl);
    await using load = await V3Load.start(urls, 3);

    for (const member of cluster.members) {
      await load.more(50);
      await member.process.kill(signal);
      await member.spawn(FLAGS, [process.execPath, released]).logged(IS_PUBLISHED);
      if (signal === "SIGTERM") expect(member.process.log).not.toContain("wal-torn-write");
      await putValues(member);
      await load.more(50);
      await expectEqualHashes(member);

      await member.process.kill(signal);
      await member.start(FLAGS);
      await expectEqualHashes(member);
    }

    await load.stop();
    for (const url of urls) await load.verify(url);
  },
);

test.for([false, true])(
  "a cluster at level 1 rises to 3 with its first upgraded member, under load (one member down: %s)",
  { timeout: 600_000 },
  async (hasMemberDown) => {
    const flags = ["--feature-level=1"];
    const command = [process.execPath, released] as const;
    await using cluster = await startCluster(3, { flagsOf: () => flags, command });
    const [first, second, third] = cluster.members as [Member, Member, Member];
    await reaches(1, ...cluster.members);
    await using load = new TransactionLoad(cluster.members);

    await load.more(300);
    if (hasMemberDown) await third.crash();
    await first.process.kill("SIGTERM");
    await first.spawn(flags, serverCommand()).logged(IS_PUBLISHED);
    await reaches(3, first, second);
    await load.more(300);
    if (hasMemberDown) await third.spawn(flags, command).logged(IS_PUBLISHED);
    await expectEqualHashes(first);

    for (const member of [second, third]) {
      await member.process.kill("SIGTERM");
      await member.spawn(flags, serverCommand()).logged(IS_PUBLISHED);
      await load.more(300);
    }
    await expectEqualHashes(first);
    const acknowledged = [...load.acknowledged];
    for (const { clientUrl } of cluster.members) {
      const { node } = await getJson<{ node: { nodes: { key: string }[] } }>(
        `${clientUrl}/v2/keys/load?quorum=true`,
      );
      const stored = new Set(node.nodes.map(({ key }) => key));
      expect(acknowledged.filter((key) => !stored.has(key))).toEqual([]);
    }
  },
);

async function restartForLevel4(member: Member): Promise<void> {
  await member.process.kill("SIGTERM");
  await member.spawn(["--feature-level=4"], serverCommand()).logged(IS_PUBLISHED);
}

test("level 4 waits for the last member of the previous release, which then cannot open the data", async () => {
  const command = [process.execPath, released] as const;
  await using cluster = await startCluster(2, { flagsOf: () => FLAGS, command });
  const [first, second] = cluster.members as [Member, Member];
  await reaches(3, first, second);

  await restartForLevel4(first);
  await first.process.logged(new RegExp(`upgrade-blocked.*member ${second.name} .* runs an older kvd`));
  for (const via of [first, second])
    await expect(kvctl([via], "cluster", "upgrade", "--yes")).rejects.toThrow("runs an older kvd");
  await reaches(3, first, second);
  await restartForLevel4(second);
  await reaches(4, first, second);

  await second.process.kill("SIGTERM");
  expect(await second.spawn(FLAGS, command).exit()).toMatchObject({ code: 1 });
  expect(second.process.log).toMatch(/newer/);
});

test("the previous release serves a backup of level 4 that is restored with --level=3", async () => {
  await using source = await startSingle(["--feature-level=4"]);
  await using restored = await newMember("restored");
  const backups = join(source.dir, "backups");
  await kvctl([source], "set", "/kept", "1");
  await kvctl([source], "backup", "--to", backups);

  await kvctl([], "restore", backups, "--data-dir", restored.dataDir, "--level=3");
  await restored.spawn(FLAGS, [process.execPath, released]).logged(IS_PUBLISHED);

  await reaches(3, restored);
  expect((await get(restored.clientUrl, "/kept")).value).toBe("1");
});

/** Sends transactions that each write a new key, from one client per member. */
class TransactionLoad {
  readonly acknowledged: string[] = [];
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(members: readonly Member[]) {
    this.#loops = members.map((member) => this.#write(member));
  }

  async more(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count;
    await until("more writes", async () => this.acknowledged.length >= wanted || null);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  async #write({ name, clientUrl }: Member): Promise<void> {
    for (let count = 0; !this.#isStopped; count++) {
      const key = `/load/${name}-${count}`;
      const body = JSON.stringify({ writes: [{ op: "set", key, value: key }] });
      // A request to a stopped member fails, and is not acknowledged.
      const isAcknowledged = await fetch(`${clientUrl}/kv/txn`, { method: "POST", body })
        .then(async (response) => "writes" in ((await response.json()) as object))
        .catch(() => false);
      if (isAcknowledged) this.acknowledged.push(key);
      else await delay(20);
    }
  }
}
