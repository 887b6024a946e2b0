// Finishes a takeover that the previous release has begun, while other members still run that release.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ETCD_35, Etcd3Cluster } from "../../../../testing/harness/etcd3-cluster.ts";
import { IS_PUBLISHED } from "../../../../testing/harness/member.ts";
import { buildPreviousRelease } from "../../../../testing/harness/previous-release.ts";
import { pauseBeforeRename } from "../../../../testing/support/pause-before-rename.mjs";

const PATIENT = { timeoutMs: 120_000 };
const STEPS = { nothing: /\.staged$/, staged: /7f+-0+\.wal$/, fenced: /\.committed$/ };

describe.skipIf(ETCD_35 === "")("a takeover with the previous release", { timeout: 300_000 }, () => {
  let [dir, previous] = ["", ""];
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "kv-release-"));
    previous = await buildPreviousRelease(dir, "1.3.0");
  }, 900_000);
  afterAll(() => rm(dir, { recursive: true, force: true }));

  // The member with the lowest ID is the source.
  test.for(
    Object.entries(STEPS).flatMap(([step, pattern]) =>
      [0, 1].map((upgraded) => ({ step, pattern, upgraded })),
    ),
  )(
    "finishes if that release has $step and member $upgraded is upgraded",
    async ({ step, pattern, upgraded }) => {
      await using cluster = await Etcd3Cluster.start(3);
      await cluster.etcdctl("put key kept");
      const rows = (await cluster.etcdctl("member list")).trim().split("\n");
      const members = rows.map((row) => cluster.members.find(({ peerUrl }) => row.includes(peerUrl))!);
      for (const { clientUrl } of members) await cluster.etcdctl("get key", clientUrl);
      await cluster.stop();
      const spawnPrevious = (member: (typeof members)[number], ...nodeFlags: string[]) =>
        member.spawn(
          [...cluster.flagsOf(member), "--replace-etcd3"],
          [process.execPath, ...nodeFlags, previous],
        );
      const paused = members.map((member) => spawnPrevious(member, pauseBeforeRename(pattern)));
      await Promise.all(
        paused.slice(0, step === "nothing" ? 1 : 3).map((kvd) => kvd.logged(/paused/, PATIENT)),
      );
      await cluster.stop("SIGKILL");

      const started = members.map((member, at) =>
        at === upgraded ? cluster.spawnKvd(member) : spawnPrevious(member),
      );
      await Promise.all(started.map((kvd) => kvd.logged(IS_PUBLISHED, PATIENT)));
      await cluster.healthy();
      for (const { clientUrl } of members)
        expect(await cluster.etcdctl("get key", clientUrl)).toContain("kept");
    },
  );
});
