// Tests replication in a three-member cluster: writes through any member, and catch-up from the log or a
// snapshot.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { get, keys, put } from "../../../../testing/harness/keys.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";

/** The number of entries kept after compaction. A follower that lags further needs a snapshot. */
const CATCH_UP_ENTRIES = 5_000;

test("a write through any member is visible to a quorum read on every member", async () => {
  await using cluster = await startCluster(3);

  for (const writer of cluster.members) {
    const written = await put(writer.clientUrl, `/by/${writer.name}`, writer.name);
    for (const reader of cluster.members) {
      const { body } = await keys("GET", reader.clientUrl, `/by/${writer.name}?quorum=true`);
      expect(body.node).toStrictEqual(written);
    }
  }
});

test("warns only once about a member whose version cannot be fetched", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => ["--debug"] });
  const leader = await cluster.leader();
  const [offline] = cluster.others(leader);
  await offline?.crash();
  const count = (level: string): number =>
    leader.process.log.split(` ${level} | etcdserver: cannot get the version of a member`).length - 1;

  await until("a second version request", async () => expect(count("D")).toBeGreaterThan(1), {
    timeoutMs: 30_000,
  });

  expect(count("W")).toBe(1);
});

test("a member that lags behind the compacted log catches up from a snapshot", async () => {
  // The lagging member takes no snapshots of its own, so a snapshot file in its directory came from the leader.
  await using cluster = await startCluster(3, {
    flagsOf: (name) => ["--snapshot-count", name === "m3" ? "1000000" : "100"],
  });
  const [writer, , offline] = cluster.members;
  if (writer === undefined || offline === undefined) throw new Error("not three members");
  await put(writer.clientUrl, "/first", "0");

  await offline.crash();
  await until("a write without it", () => put(writer.clientUrl, "/second", "0", { timeoutMs: 500 }));
  await writeMany(writer.clientUrl, CATCH_UP_ENTRIES + 500);
  const last = await put(writer.clientUrl, "/last", "1");
  await offline.start(["--snapshot-count", "1000000"]);

  await until("the last write to arrive", async () => {
    const { body } = await keys("GET", offline.clientUrl, "/last");
    return body.node?.modifiedIndex === last.modifiedIndex ? true : null;
  });
  expect((await get(offline.clientUrl, "/first")).value).toBe("0");
  expect((await get(offline.clientUrl, "/many/17")).value).not.toBe("");
  const snapshots = (await readdir(join(offline.dataDir, "member", "snap"))).filter((name) =>
    name.endsWith(".snap"),
  );
  expect(snapshots).not.toStrictEqual([]);
  expect((await put(offline.clientUrl, "/through-it", "x")).value).toBe("x");
});

async function writeMany(baseUrl: string, count: number): Promise<void> {
  let next = 0;
  const writer = async () => {
    while (next < count) {
      const n = next++;
      await put(baseUrl, `/many/${n % 100}`, `value ${n}`);
    }
  };
  await Promise.all(Array.from({ length: 32 }, writer));
}

test("a lagging member with a shorter election timeout does not block the election of another", async () => {
  const slow = ["--election-timeout", "2500"];
  await using cluster = await startCluster(3, { flagsOf: () => slow });
  const leader = await cluster.leader();
  const [lagging, survivor] = cluster.members.filter((member) => member !== leader) as [Member, Member];
  await lagging.crash();
  await put(survivor.clientUrl, "/since", "1");
  await leader.crash();

  lagging.spawn(["--heartbeat-interval", "50", "--election-timeout", "250"]);

  // If both campaign at the same instant, the survivor needs another election timeout.
  const node = await until("it to catch up", () => get(lagging.clientUrl, "/since"), { timeoutMs: 60_000 });
  expect(node.value).toBe("1");
});
