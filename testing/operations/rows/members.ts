// The rows that affect one member at a time: rolling-upgrade.md, feature-levels.md and membership.md in docs/operate,
// and failures.

import assert from "node:assert/strict";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { Etcd3Cluster, spawnEtcdctl } from "../../harness/etcd3-cluster.ts";
import { initialCluster, type Member } from "../../harness/member.ts";
import { until } from "../../harness/until.ts";
import { fill, PROGRESS } from "../application.ts";
import type { Row } from "../row.ts";
import type { Cluster, Run } from "../run.ts";
import { buildPreviousRelease, PREVIOUS_RELEASE } from "../../harness/previous-release.ts";

/** Exceeds the 5,000 entries that kvd and etcd keep after a snapshot, plus ten snapshot intervals. */
const LAG = { entries: 6_500, snapshotCount: 100 };

const INSTALLED_SNAPSHOT = /recovered store from a snapshot of the leader|"applied snapshot"/;

export const MEMBER_ROWS: readonly Row[] = [
  {
    name: "restart",
    title: "a rolling restart",
    isInCi: true,
    appliesToEtcd: true,
    tolerates: [],
    async perform(run) {
      await run.start({ hasMix: true });
      await restartMembers(run);
    },
  },
  {
    name: "upgrade",
    title: "a rolling upgrade from the previous release, and a member's rollback",
    tolerates: [],
    perform: (run) => upgrade(run, 3),
  },
  {
    name: "upgrade-level",
    title: "a rolling upgrade from level 2, a member's rollback, and the rise to level 4",
    tolerates: [],
    async perform(run) {
      await upgrade(run, 2);
      assert.match(await run.kvctl("cluster", "upgrade", "--level=3"), /already at feature level 3/);
      assert.match(await run.kvctl("cluster", "upgrade", "--yes"), /Raised the feature level to 4/);
      await run.progress();
      assert.match(await run.kvctl("cluster", "verify"), /All members have the same state/);
    },
  },
  {
    name: "kill",
    title: "a killed leader",
    isInCi: true,
    appliesToEtcd: true,
    tolerates: ["failed call", "ended watch"],
    async perform(run) {
      const cluster = await run.start({ hasMix: true });
      const leader = await cluster.healthy();
      await leader.crash();
      await run.endureOutage();
      await cluster.startMembers([leader]);
    },
  },
  {
    name: "partition",
    title: "a cut-off follower",
    appliesToEtcd: true,
    tolerates: ["failed call", "ended watch"],
    async perform(run) {
      const cluster = await run.start({ hasRelays: true, hasMix: true });
      await partition(run, await followerOf(cluster));
    },
  },
  {
    name: "partition-leader",
    title: "a cut-off leader",
    appliesToEtcd: true,
    tolerates: ["failed call", "ended watch"],
    async perform(run) {
      const cluster = await run.start({ hasRelays: true, hasMix: true });
      await partition(run, await cluster.healthy());
    },
  },
  {
    name: "catch-up",
    title: "a member that returns by snapshot",
    appliesToEtcd: true,
    tolerates: ["failed call"],
    async perform(run) {
      const cluster = await run.start({ snapshotCount: LAG.snapshotCount });
      const follower = await followerOf(cluster);
      // The applications fail over, but this watch knows only the follower.
      await using watch = spawnEtcdctl(
        follower.clientUrl,
        cluster.root,
        "watch",
        "--rev=1",
        "--prefix",
        "/local/",
      );
      const delivery = (key: string) =>
        until(`the event of ${key}`, () => watch.output.includes(key) || null, PROGRESS);
      await run.etcdctl(follower, "put", "/local/seen", "");
      await delivery("/local/seen");
      const leader = await cluster.healthy();
      await follower.crash();
      await run.etcdctl(leader, "put", "/local/missed", "");
      await fill(run.login, "/app/missed/", LAG.entries, 2);
      await cluster.startMembers([follower]);
      await follower.process.logged(INSTALLED_SNAPSHOT, PROGRESS);
      await delivery("/local/missed");
    },
  },
  {
    name: "replace",
    title: "a replaced member",
    appliesToEtcd: true,
    tolerates: [],
    async perform(run) {
      const cluster = await run.start();
      const leader = await cluster.healthy();
      const [other, third] = cluster.members.filter((member) => member !== leader) as [Member, Member];
      const idOf = async () =>
        new RegExp(`^\\w+(?=, started, ${leader.name},)`, "m").exec(
          await run.etcdctl(other, "member", "list"),
        )![0];
      const previousId = await idOf();
      await leader.process.kill("SIGTERM");
      await leader.moveDataAside();
      await run.progress();
      if (cluster instanceof Etcd3Cluster) {
        await until("the removal", () => run.etcdctl(other, "member", "remove", previousId), PROGRESS);
        await addToEtcd(cluster, [other, third], leader);
      } else {
        await cluster.startMembers([leader]);
      }
      await cluster.healthy();
      assert.notEqual(await idOf(), previousId);
    },
  },
];

/** Restarts every member with SIGTERM. The first is the leader, so that at least one restart moves leadership. */
export async function restartMembers(run: Run): Promise<void> {
  const { cluster } = run;
  const leader = await cluster.healthy();
  for (const member of new Set([leader, ...cluster.members])) {
    assert.deepEqual(await member.process.kill("SIGTERM"), { code: null, signal: "SIGTERM" });
    // A restarted etcd forgets tokens, and the next login of Go's client can wait for the member that is down.
    if (run.options.server === "kv") await run.progress();
    await cluster.startMembers([member]);
    await cluster.healthy();
  }
}

/** Cuts a member off from its peers until it has lost its leader and the outage is over. */
async function partition(run: Run, member: Member): Promise<void> {
  // Also after a failure, because the relays cannot identify the connections of a process that has been killed.
  using stack = new DisposableStack();
  stack.defer(run.cutOff(member));
  const status = () => run.etcdctl(member, "endpoint", "status", "--write-out=fields");
  await until("the loss of the leader", async () => /"Leader" : 0\n/.exec(await status()), PROGRESS);
  await run.endureOutage();
}

/** Returns a member that is not the leader. */
export async function followerOf(cluster: Cluster): Promise<Member> {
  const leader = await cluster.healthy();
  return cluster.members.find((member) => member !== leader)!;
}

/** Adds an empty member to etcd, which rejects that until its members have been connected for 5 seconds. */
export async function addToEtcd(
  cluster: Etcd3Cluster,
  running: readonly Member[],
  member: Member,
): Promise<void> {
  const line = `member add ${member.name} --peer-urls=${member.peerUrl}`;
  await until("the addition", () => cluster.etcdctl(line, running[0]?.clientUrl), PROGRESS);
  await cluster.startMembers(
    [member],
    ...initialCluster([...running, member]),
    "--initial-cluster-state=existing",
  );
}

/** Upgrades a cluster of the previous release, rolls its leader back, and upgrades that member again. */
async function upgrade(run: Run, level: 2 | 3): Promise<void> {
  const { version } = PREVIOUS_RELEASE;
  // This build reports the previous release's version until the next release raises it.
  const manifest = await readFile(join(import.meta.dirname, "../../../apps/kvd/package.json"), "utf8");
  const isSameVersion = manifest.includes(`"version": "${version}"`);
  await using stack = new AsyncDisposableStack();
  const dir = await mkdtemp(join(tmpdir(), "kv-release-"));
  stack.defer(() => rm(dir, { recursive: true, force: true }));
  const command = [process.execPath, await buildPreviousRelease(dir)] as const;
  const cluster = await run.startKv({ command, level });
  await run.kvctl("backup", "--to", join(cluster.dir, "backups"));
  await restartMembers(run);
  const leader = await cluster.healthy();
  for (const release of [command, undefined]) {
    await leader.process.kill("SIGTERM");
    await run.progress();
    await cluster.startMembers([leader], release);
    await cluster.healthy();
    await run.progress();
    if (release !== undefined) {
      // kvctl names the member by its URL if that member receives the request.
      const obstacle = new RegExp(`member (${leader.name} .*|at ${leader.clientUrl}) runs an older kvd`);
      await assert.rejects(run.kvctl("cluster", "upgrade", "--yes"), obstacle);
    }
    const count = (await run.kvctl("cluster", "status")).split(` ${version}`).length - 1;
    const rolledBack = release === undefined ? 0 : 1;
    assert.equal(
      count,
      isSameVersion ? cluster.members.length : rolledBack,
      `the members that run ${version}`,
    );
  }
}
