// Tests that the previous release shares a cluster and its data directories with this one.

import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { IS_PUBLISHED, type Member } from "../../../../testing/harness/member.ts";
import { buildPreviousRelease } from "../../../../testing/harness/previous-release.ts";
import { until } from "../../../../testing/harness/until.ts";
import { V3Load } from "../v3-load.ts";

const FLAGS = ["--feature-level=3"];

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
