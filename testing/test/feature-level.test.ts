// Tests the feature level and ReadIndex on three simulated members.

import { readLog } from "@kv/wal";
import { expect, test, vi } from "vitest";
import { SimCluster } from "../sim/cluster.ts";
import { World } from "../sim/environment/world.ts";
import type { Machine } from "../sim/machine.ts";
import type { ServerOptions } from "../../packages/server/src/config/config.ts";
import { newRequest, VERSION_PATH } from "../../packages/server/src/entries/v2/request.ts";
import { VersionMonitor } from "../../packages/server/src/member/version-monitor.ts";
import type { EtcdServer } from "../../packages/server/src/server.ts";

async function withCluster(
  options: Partial<ServerOptions>,
  body: (cluster: SimCluster, world: World) => Promise<void>,
): Promise<void> {
  const world = new World(1, null);
  const shape = {
    memberCount: 3,
    latencyMs: 1,
    planEndMs: 0,
    startSpreadMs: 0,
    state: "new",
    options: { initialFeatureLevel: 0, ...options, electionMs: 500 },
  } as const;
  const cluster = new SimCluster(world, shape, null);
  cluster.operator.start(cluster.founders);
  await world.run(async () => {
    await world.sleep(3_000);
    await body(cluster, world);
  });
  expect(world.violation).toBeNull();
}

function on<T>({ running }: Machine, call: (server: EtcdServer) => T | Promise<T>): Promise<T> {
  return new Promise((resolve) => running!.process.run(() => resolve(call(running!.server))));
}

const levels = ({ running }: SimCluster): number[] => running.map(({ server }) => server.featureLevel);
const follower = (cluster: SimCluster): Machine =>
  cluster.machines.find((one) => one !== cluster.machine("leader"))!;

test("the level is not raised while a member is down, and any member raises it afterwards", () =>
  withCluster({}, async (cluster, world) => {
    const down = follower(cluster);
    down.crash(false, 2_000);
    await world.sleep(1_000);
    await expect(
      on(cluster.machine("leader"), (server) => server.raiseFeatureLevel(3)),
    ).rejects.toMatchObject({
      errorCode: 600,
      etcdCause: expect.stringContaining(`${down.name} (${down.id}) is not connected`),
    });
    await world.sleep(3_000);
    await on(down, (server) => server.raiseFeatureLevel(3));
    await world.sleep(500);
    expect(levels(cluster)).toEqual([3, 3, 3]);
  }));

test("one error names all members that prevent the upgrade", () =>
  withCluster({}, async (cluster, world) => {
    const leader = cluster.machine("leader");
    const others = cluster.machines.filter((one) => one !== leader);
    for (const one of others) one.crash(false, 1_000);
    await world.sleep(100);
    const names = others.map(({ name, id }) => `(?=.*member ${name} \\(${id}\\))`).join("");
    await expect(on(leader, (server) => server.raiseFeatureLevel(3))).rejects.toMatchObject({
      etcdCause: expect.stringMatching(names),
    });
    await world.sleep(5_000);
    await on(leader, (server) => server.raiseFeatureLevel(3));
    await world.sleep(500);
    expect(levels(cluster)).toEqual([3, 3, 3]);
  }));

test.each([1, 2])(
  "a follower raises level %i to 3 with one member down and a leader that does not",
  (level) =>
    withCluster({}, async (cluster, world) => {
      const [leader, down] = [cluster.machine("leader"), follower(cluster)];
      down.crash(false, 5_000);
      await world.sleep(1_000);
      // The leader stands for one of an earlier release, which sets such a level and stays there.
      using raise = vi.spyOn(VersionMonitor.prototype, "raiseFeatureLevel").mockResolvedValue();
      await on(leader, (server) => server.raiseFeatureLevel(3));
      vi.spyOn(raise.mock.contexts[0], "finishUpgrade").mockResolvedValue();
      await on(leader, (server) => server.do({ ...newRequest("PUT", VERSION_PATH), val: `100.${level}.0` }));
      expect(leader.running?.server.featureLevel).toBe(level);

      await world.sleep(500);
      expect(levels(cluster)).toEqual([3, 3]);
      await world.sleep(8_000);
      expect(levels(cluster)).toEqual([3, 3, 3]);
    }),
);

test("a new cluster reaches its initial level", () =>
  withCluster({ initialFeatureLevel: undefined }, async (cluster) => {
    expect(levels(cluster)).toEqual([4, 4, 4]);
  }));

test("level 3 survives a restart of all members, and rises to 4 only while all are connected", () =>
  withCluster({ featureLevel: 3 }, async (cluster, world) => {
    for (const machine of cluster.machines) machine.crash(false, 100);
    await world.sleep(10_000);
    const down = follower(cluster);
    const raise = () => on(cluster.machine("leader"), (server) => server.raiseFeatureLevel(4));
    down.crash(false, 2_000);
    await world.sleep(1_000);
    await expect(raise()).rejects.toMatchObject({ etcdCause: expect.stringContaining(down.name) });
    await world.sleep(3_000);
    expect(levels(cluster)).toEqual([3, 3, 3]);
    await raise();
    await world.sleep(500);
    expect(levels(cluster)).toEqual([4, 4, 4]);
  }));

test.each([3, 4] as const)("a member that joins from a level %i snapshot gets the format record", (level) =>
  withCluster({ featureLevel: level, snapshotCatchUpEntries: 0 }, async (cluster, world) => {
    cluster.operator.add(() => {});
    await world.sleep(5_000);
    const { disk, running, restoredAtMs } = cluster.machine(3);
    expect([levels(cluster), restoredAtMs > 0]).toEqual([Array(4).fill(level), true]);
    const at = { index: Number.MAX_SAFE_INTEGER, term: 0 };
    const log = await readLog("/data/member/wal", { at, fileSystem: disk.mount(running!.process) });
    expect(log.format).toBe(level + 1);
  }),
);

test("reads through the barrier see the last write and cause no disk operation", () =>
  withCluster({}, async (cluster, world) => {
    await on(cluster.machine("leader"), (server) => server.do({ ...newRequest("PUT", "/1/a"), val: "1" }));
    for (const machine of cluster.machines) await on(machine, (server) => server.readBarrier());
    expect(cluster.running.map(({ server }) => server.peek("/1/a"))).toEqual(["1", "1", "1"]);
    // Any disk operation would now block, so a QGET entry could not commit.
    for (const { disk } of cluster.machines) disk.hang(60_000);
    const startMs = world.nowMs;
    for (const machine of cluster.machines)
      for (let i = 0; i < 10; i++) await on(machine, (server) => server.readBarrier());
    expect(world.nowMs - startMs).toBeLessThan(500);
  }));

test("an isolated leader does not pass the read barrier", () =>
  withCluster({}, async (cluster) => {
    const leader = cluster.machine("leader");
    for (const to of cluster.machines) cluster.network.block({ kind: "packets", from: leader, to }, 60_000);
    await expect(on(leader, (server) => server.readBarrier())).rejects.toMatchObject({ errorCode: 300 });
  }));
