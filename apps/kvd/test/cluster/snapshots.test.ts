// Tests large states: a snapshot transfer during which either side is killed, and a member that is nearly out
// of memory.

import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { TestCluster } from "../../../../testing/harness/cluster.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, Member, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { until } from "../../../../testing/harness/until.ts";

const VALUE_BYTES = 500_000;
const KEY_COUNT = 16;
const FREQUENT_SNAPSHOTS = ["--snapshot-count", "10"];

test.each(["the sender", "the receiver"])(
  "a lagging member receives the snapshot even if %s is killed during the transfer",
  { timeout: 120_000 },
  async (victim) => {
    const direct = await newMember("m3");
    await using relay = await Relay.to(direct.peerUrl);
    const late = new Member({ name: "m3", dir: direct.dir, clientUrl: direct.clientUrl, peerUrl: relay.url });
    const lateFlags = ["--listen-peer-urls", direct.peerUrl];
    await using cluster = new TestCluster([await newMember("m1"), await newMember("m2"), late]);
    const others = cluster.others(late);
    const shared = initialCluster(cluster.members);
    await Promise.all([
      ...others.map((one) => one.start([...shared, ...FREQUENT_SNAPSHOTS])),
      late.start([...shared, ...lateFlags]),
    ]);
    await late.crash();
    const writer = await until("a leader among the others", async () => {
      const leader = await cluster.leader(others);
      return leader === late ? null : leader;
    });
    for (let i = 0; i < KEY_COUNT; i++) await put(writer.clientUrl, `/large/${i}`, valueAt(i));
    // A large store takes snapshots less often, so write until a snapshot contains all the values.
    for (const one of others) {
      while ((await snapshotBytes(one)) < KEY_COUNT * VALUE_BYTES)
        await Promise.all(Array.from({ length: 20 }, () => put(writer.clientUrl, "/small", "1")));
    }
    // A restart drops the log entries before the last snapshot, which forces a snapshot transfer.
    for (const one of others) await one.crash();
    await Promise.all(others.map((one) => one.start(FREQUENT_SNAPSHOTS)));
    const sender = await cluster.leader(others);

    const half = relay.carried((KEY_COUNT / 2) * VALUE_BYTES);
    const starting = late.start(lateFlags).catch(() => null);
    await half;
    if (victim === "the sender") await sender.crash();
    if (victim === "the receiver") {
      await late.crash();
      await late.start(lateFlags);
    }
    await starting;

    await until("a write afterwards", () => put(late.clientUrl, "/last", "1"));
    for (let i = 0; i < KEY_COUNT; i++) {
      const { body } = await keys("GET", late.clientUrl, `/large/${i}`);
      expect(body.node?.value === valueAt(i), `the value of write ${i}`).toBe(true);
    }
    const files = await readdir(join(late.dataDir, "member", "snap"));
    expect(files.filter((name) => name.endsWith(".snap"))).not.toStrictEqual([]);
    await until("the removal of the partial snapshot", async () =>
      (await readdir(join(late.dataDir, "member", "snap"))).some((name) => name.startsWith("incoming-"))
        ? null
        : true,
    );
  },
);

test(
  "a member that is low on memory rejects writes, keeps running, and accepts them with a larger heap",
  { timeout: 120_000 },
  async () => {
    await using server = await startSingle();
    await server.crash();
    server.env = { NODE_OPTIONS: "--max-old-space-size=100" };
    await server.start();
    await put(server.clientUrl, "/alive", "1");
    const value = "x".repeat(250_000);
    let count = 0;
    let rejection = "";
    while (rejection === "" && count < 1_000) {
      const { status, body } = await keys("PUT", server.clientUrl, `/full/${count++}`, { form: { value } });
      if (status >= 400) rejection = JSON.stringify(body);
    }

    const heartbeat = { ttl: "600", refresh: "true", prevExist: "true" };
    expect((await keys("PUT", server.clientUrl, "/alive", { form: heartbeat })).status).toBe(200);
    expect(rejection).toContain("memory is nearly full");
    expect((await keys("GET", server.clientUrl, "/full/0")).body.node?.value).toBe(value);
    expect((await keys("DELETE", server.clientUrl, "/full/1")).status).toBe(200);
    await server.crash();
    server.env = {};
    await server.start();
    expect((await put(server.clientUrl, "/again", value)).value).toBe(value);
  },
);

/** Returns the size of a member's newest snapshot, or 0. */
async function snapshotBytes({ dataDir }: Member): Promise<number> {
  const dir = join(dataDir, "member", "snap");
  const newest = (await readdir(dir)).toSorted().findLast((name) => name.endsWith(".snap"));
  return newest === undefined ? 0 : (await stat(join(dir, newest))).size;
}

/** Returns a large value that is unique to the write. */
function valueAt(write: number): string {
  return `${write} `.padEnd(VALUE_BYTES, "v");
}
