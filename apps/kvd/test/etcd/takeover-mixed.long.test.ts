// Takes over an etcd cluster with a mix of kv 1.3.0, which writes no record of the takeover, and this build.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ETCD_35, Etcd3Cluster } from "../../../../testing/harness/etcd3-cluster.ts";
import { IS_PUBLISHED } from "../../../../testing/harness/member.ts";
import { buildPreviousRelease } from "../../../../testing/harness/previous-release.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { ROOT_PASSWORD } from "../../../../testing/harness/secure-cluster.ts";
import { until } from "../../../../testing/harness/until.ts";

const PATIENT = { timeoutMs: 120_000 };

describe.skipIf(ETCD_35 === "")("a takeover together with 1.3.0", { timeout: 300_000 }, () => {
  let [dir, previous] = ["", ""];
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "kv-release-"));
    previous = await buildPreviousRelease(dir, "1.3.0");
  }, 900_000);
  afterAll(() => rm(dir, { recursive: true, force: true }));

  test.each(["1.3.0", "this build"])("gives equal states if %s converts the data", async (converter) => {
    await using cluster = await Etcd3Cluster.start(3);
    await cluster.etcdctl("auth enable");
    // Only the source has the last write, together with one other member that runs the same release.
    const lagging = cluster.members[2]!;
    await lagging.process.kill("SIGTERM");
    await until("a write", () => cluster.etcdctl("put /late 1"), PATIENT);
    await cluster.stop();
    const old = cluster.members.filter((member) => (member === lagging) !== (converter === "1.3.0"));

    for (const member of cluster.members) {
      if (old.includes(member))
        member.spawn([...cluster.flagsOf(member), "--replace-etcd3"], [process.execPath, previous]);
      else cluster.spawnKvd(member);
    }
    await Promise.all(cluster.members.map((member) => member.process.logged(IS_PUBLISHED, PATIENT)));

    for (const url of cluster.endpoints) await cluster.etcdctl("put /after 1", url);
    const { ca, cert, key } = cluster.root;
    const login = [
      "--ca-file",
      ca,
      "--cert-file",
      cert,
      "--key-file",
      key,
      "--username",
      `root:${ROOT_PASSWORD}`,
    ];
    expect(await kvctl(cluster.members, ...login, "cluster", "verify")).toContain(
      "All members have the same state",
    );
    const current = cluster.members.find((member) => !old.includes(member))!;
    const features = await cluster.send("GET", `${current.clientUrl}/kv/features`);
    expect(features).toContain('"level":2');
    expect(features.includes("no-default-guest")).toBe(converter === "this build");
    const warnings = () => current.process.log.match(/code=client-cert-user-implied/g)?.length ?? 0;
    await expect.poll(warnings, { timeout: PATIENT.timeoutMs }).toBe(converter === "1.3.0" ? 1 : 0);
  });
});
