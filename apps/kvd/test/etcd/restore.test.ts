// A level 4 backup that is restored at level 0 must open in etcd.

import { join } from "node:path";
import { expect, test } from "vitest";
import { get, put } from "../../../../testing/harness/keys.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";

const hasEtcd = isInstalled("etcd", ["--enable-v2=true", "--version"]) && isInstalled("etcdctl", ["version"]);

test.skipIf(!hasEtcd)("etcd serves the keys of a backup that is restored with --level 0", async () => {
  await using kvd = await startSingle(["--feature-level=3"]);
  await using etcd = await newMember("etcd", ["etcd", "--enable-v2=true"]);
  const written = await put(kvd.clientUrl, "/key", "value");
  const [backups, restored] = [join(kvd.dir, "backups"), join(kvd.dir, "restored")];
  await kvctl([kvd], "backup", "--to", backups);
  await kvctl([], "restore", backups, "--data-dir", restored, "--level", "0");

  // etcd 3 needs a v3 database alongside any snapshot, and its own backup command adds an empty one.
  await outputOf("etcdctl", ["backup", "--data-dir", restored, "--backup-dir", etcd.dataDir], {
    ETCDCTL_API: "2",
  });
  await etcd.start([...initialCluster([etcd]), "--force-new-cluster"]);

  expect(await get(etcd.clientUrl, "/key")).toStrictEqual(written);
  expect((await put(etcd.clientUrl, "/next", "")).modifiedIndex).toBeGreaterThan(1_000_000_000);
  expect(await kvctl([etcd], "cluster", "status")).toMatch(/^etcd +\w+ +leader +etcd 3\.\S+ +0 +healthy$/m);
});
