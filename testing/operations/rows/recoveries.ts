// The rows of docs/operate/backup-restore.md and docs/operate/disaster-recovery.md.

import { rename } from "node:fs/promises";
import { join } from "node:path";
import { Etcd3Cluster, restoreWithEtcdutl } from "../../harness/etcd3-cluster.ts";
import { initialCluster, IS_PUBLISHED, type Member } from "../../harness/member.ts";
import { DISRUPTIONS, PROGRESS } from "../application.ts";
import type { Row } from "../row.ts";
import type { Run } from "../run.ts";
import { addToEtcd, followerOf } from "./members.ts";

/** The flags of etcdutl for a snapshot of etcd, after which clients have seen later revisions. */
const BUMP = ["--bump-revision=1000000", "--mark-compacted", "--initial-cluster-token=restored"];

export const RECOVERY_ROWS: readonly Row[] = [
  {
    name: "restore",
    title: "kvctl restore of a backup",
    isInCi: true,
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startKv();
      const backups = join(cluster.dir, "backups");
      await saveAndStop(run, () => run.kvctl("backup", "--to", backups));
      await run.kvctl("restore", backups, "--data-dir", cluster.members[0]!.dataDir);
      await cluster.startMembers(cluster.members);
    },
  },
  {
    name: "restore-without-auto",
    title: "kvctl restore of a backup, without auto",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startKv({ state: "new" });
      const file = join(cluster.dir, "kv.backup");
      await saveAndStop(run, () => run.kvctl("backup", "--to", file));
      for (const { dataDir, name } of cluster.members)
        await run.kvctl(
          "restore",
          file,
          "--data-dir",
          dataDir,
          "--name",
          name,
          ...initialCluster(cluster.members),
        );
      await cluster.startMembers(cluster.members);
    },
  },
  {
    name: "kvctl-snapshot",
    title: "kvctl restore of a snapshot of kv",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startKv();
      await run.kvctl("restore", await snapshotAndStop(run), "--data-dir", cluster.members[0]!.dataDir);
      await cluster.startMembers(cluster.members);
    },
  },
  {
    // The rollback of a takeover starts etcd on such a restore.
    name: "etcdutl-snapshot",
    title: "etcdutl snapshot restore of the cluster's own snapshot",
    appliesToEtcd: true,
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.start();
      const isEtcd = cluster instanceof Etcd3Cluster;
      await restoreWithEtcdutl(cluster.members, await snapshotAndStop(run), ...(isEtcd ? BUMP : []));
      await cluster.startMembers(cluster.members);
      if (isEtcd) await run.restartAfterEtcdRecovery();
    },
  },
  {
    name: "kvctl-etcd-snapshot",
    title: "kvctl restore of a snapshot of etcd",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startEtcd();
      await run.go.start(run.login);
      await run.kvctl("restore", await snapshotAndStop(run), "--data-dir", cluster.members[0]!.dataDir);
      const flags = ["--initial-cluster-state=auto", "--initial-feature-level=3", "--client-cert-user"];
      const started = cluster.members.map((member) => member.spawn([...cluster.flagsOf(member), ...flags]));
      await Promise.all(started.map((kvd) => kvd.logged(IS_PUBLISHED, PROGRESS)));
      await run.startKvApplication();
    },
  },
  {
    name: "etcdutl-etcd-snapshot",
    title: "etcdutl snapshot restore of a snapshot of etcd, and a disk from an earlier one",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startEtcd();
      await run.go.start(run.login);
      const snapshot = await snapshotAndStop(run);
      const stale = await rehearseRestore(cluster, snapshot);
      await restoreWithEtcdutl(cluster.members, snapshot, ...BUMP);
      await cluster.startKvd();
      await run.startKvApplication();
      await rejectStaleDisk(cluster, stale);
    },
  },
  {
    name: "copy",
    title: "the restore of a copied data directory",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startKv();
      const [member, copy] = [await followerOf(cluster), join(cluster.dir, "copy")];
      await saveAndStop(run, async () => {
        await catchUp(run, member);
        await run.kvctl("backup", "--data-dir", member.dataDir, "--backup-dir", copy);
      });
      await rename(copy, member.dataDir);
      await forceNewCluster(run, member);
    },
  },
  {
    name: "force",
    title: "a forced new cluster after quorum loss",
    appliesToEtcd: true,
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.start();
      const survivor = await followerOf(cluster);
      const lost = cluster.members.filter((member) => member !== survivor);
      const sinceMs = Date.now();
      await catchUp(run, survivor);
      await Promise.all(lost.map((member) => member.crash()));
      await survivor.process.kill("SIGTERM");
      run.discardWritesSince(sinceMs);
      for (const member of lost) await member.moveDataAside();
      await forceNewCluster(run, survivor);
    },
  },
];

/**
 * Runs `save`, lets the applications write more, stops all members and moves their data away. The applications have
 * held their locks since before `save`, so the cluster need not stay down for a TTL.
 */
async function saveAndStop(run: Run, save: () => Promise<unknown>): Promise<void> {
  const sinceMs = Date.now();
  await save();
  await run.progress();
  // etcd can take 14 seconds to exit after SIGTERM.
  const signal = run.cluster instanceof Etcd3Cluster ? "SIGKILL" : "SIGTERM";
  await Promise.all(run.members.map((member) => member.process.kill(signal)));
  run.discardWritesSince(sinceMs);
  for (const member of run.members) await member.moveDataAside();
}

/** Like `saveAndStop`, with `etcdctl snapshot save`. Returns the file. */
async function snapshotAndStop(run: Run): Promise<string> {
  const [member, file] = [run.members[0]!, join(run.cluster.dir, "snapshot.db")];
  await saveAndStop(run, async () => {
    await run.etcdctl(member, "get", "any-key");
    await run.etcdctl(member, "snapshot", "save", file);
  });
  return file;
}

/** Restores the snapshot a first time, where no application reaches it. Returns the first member's data directory. */
async function rehearseRestore(cluster: Etcd3Cluster, snapshot: string): Promise<string> {
  await restoreWithEtcdutl(cluster.members, snapshot, ...BUMP);
  const started = cluster.members.map((member) => cluster.spawnKvd(member, cluster.privately(member)));
  await Promise.all(started.map((kvd) => kvd.logged(IS_PUBLISHED, PROGRESS)));
  await cluster.stop("SIGKILL");
  const stale = join(cluster.dir, "stale");
  await rename(cluster.members[0]!.dataDir, stale);
  for (const member of cluster.members.slice(1)) await member.moveDataAside();
  return stale;
}

/** Starts the first member on another data directory, waits until it exits, and starts it on its own again. */
async function rejectStaleDisk(cluster: Etcd3Cluster, stale: string): Promise<void> {
  const member = cluster.members[0]!;
  await member.process.kill("SIGTERM");
  const kvd = cluster.spawnKvd(member, cluster.privately(member), `--data-dir=${stale}`);
  await kvd.logged(/code=log-divergence/, PROGRESS);
  await kvd.exit();
  await cluster.spawnKvd(member).logged(IS_PUBLISHED, PROGRESS);
}

/** Waits until a member's WAL records all earlier writes as committed. The second write persists the commit index. */
async function catchUp(run: Run, member: Member): Promise<void> {
  for (const value of ["1", "2"]) await run.etcdctl(member, "put", "any-key", value);
}

/** Follows "Recover from quorum loss" from step 3. The other members are stopped and empty. */
async function forceNewCluster(run: Run, survivor: Member): Promise<void> {
  const { cluster } = run;
  const others = cluster.members.filter((member) => member !== survivor);
  if (cluster instanceof Etcd3Cluster) {
    await cluster.startMembers([survivor], "--force-new-cluster");
    for (const [at, member] of others.entries())
      await addToEtcd(cluster, [survivor, ...others.slice(0, at)], member);
    return run.restartAfterEtcdRecovery();
  }
  await cluster.configure(survivor, { "force-new-cluster": true });
  await cluster.startMembers([survivor]);
  await survivor.process.logged(new RegExp(`code=forced-new-cluster .*peerUrls=${survivor.peerUrl} `));
  await survivor.process.kill("SIGTERM");
  await cluster.configure(survivor, { "force-new-cluster": null });
  await cluster.startMembers([survivor]);
  await cluster.startMembers(others);
}
