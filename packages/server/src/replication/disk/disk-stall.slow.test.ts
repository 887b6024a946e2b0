// Runs three members in this process over real sockets, to check that a hung disk does not stall the cluster.

import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import type { HttpHandler } from "@kv/rafthttp/http";
import type { ServerConfig } from "../../config/config.ts";
import { listenKv } from "../../../../http/src/engine/kv/kv.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { createServer, type EtcdServer } from "../../server.ts";
import {
  memberConfig,
  rememberingLogger,
  StoppableDisk,
  temporaryDirectory,
} from "../../../test/support/server.ts";

const NAMES = ["a", "b", "c"];
const QUICK = { heartbeatMs: 20, electionMs: 200 };
/** An election timeout that is long enough to keep the leader on a busy machine. */
const STEADY = { heartbeatMs: 20, electionMs: 2_000 };
const NANOS_PER_MS = 1_000_000n;

interface Running {
  readonly server: EtcdServer;
  readonly disk: StoppableDisk;
}

/** Starts three members whose disks can be stalled. Disposing of `stack` stops them. */
async function startThree(
  path: string,
  stack: AsyncDisposableStack,
  settings: Partial<ServerConfig>,
): Promise<readonly Running[]> {
  const logger = rememberingLogger([]);
  const handlers: (HttpHandler | undefined)[] = [];
  const urls = await Promise.all(
    NAMES.map(async (_, i) => {
      const handler: HttpHandler = (request) =>
        handlers[i]?.(request) ?? { status: 503, headers: [], body: "not yet" };
      const listener = await listenKv(handler, { host: "127.0.0.1", port: 0, tls: null, logger });
      stack.use(listener);
      return listener.url;
    }),
  );
  const initialCluster = NAMES.map((name, i) => `${name}=${urls[i]}`).join(",");
  return Promise.all(
    NAMES.map(async (name, i) => {
      const disk = new StoppableDisk();
      const own = { name, initialCluster, initialAdvertisePeerUrls: [urls[i] ?? ""], ...settings };
      const server = await createServer(memberConfig(`${path}/${name}`, own), {
        logger,
        fileSystem: disk.fileSystem,
      });
      handlers[i] = server.peerHandler;
      stack.use(server);
      stack.defer(() => disk.release());
      return { server, disk };
    }),
  );
}

async function until<T>(poll: () => T | undefined | false): Promise<T> {
  for (;;) {
    const found = poll();
    if (found !== undefined && found !== false) return found;
    await delay(10);
  }
}

test("at level 0, a leader with a hung disk gives up leadership, so that keys keep expiring", async () => {
  await using directory = await temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const members = await startThree(directory.path, stack, QUICK);
  const leaderAmong = (some: readonly Running[]): Promise<Running> =>
    until(() => some.find(({ server }) => server.leader === server.id && server.clusterVersion !== null));
  const oldLeader = await leaderAmong(members);

  oldLeader.disk.hold();
  const { server } = await leaderAmong(members.filter((member) => member !== oldLeader));

  const brief = newRequest("PUT", "/1/brief");
  brief.val = "1";
  brief.expiration = BigInt(Date.now() + 50) * NANOS_PER_MS;
  await server.do(brief);
  await until(() => server.storeStats().expireCount === 1);
  expect(oldLeader.disk.waitingSyncs).toBe(1);
});

test("only the leader reports the lag of a follower with a hung disk", async () => {
  await using directory = await temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const members = await startThree(directory.path, stack, STEADY);
  const leader = await until(() =>
    members.find(({ server }) => server.leader === server.id && server.clusterVersion !== null),
  );
  const leading = members.filter(({ server }) => server.metrics().isLeader);
  expect(leading).toStrictEqual([leader]);
  const behind = (of: Running, from: Running): number | null | undefined =>
    from.server.metrics().peers.find(({ id }) => id === of.server.id)?.entriesBehind;
  const [slow, other] = members.filter((member) => member !== leader) as [Running, Running];
  await until(() => behind(slow, leader) === 0 && behind(other, leader) === 0);

  slow.disk.hold();
  for (let n = 0; n < 20; n++) await leader.server.do(newRequest("PUT", `/1/${n}`));

  await until(() => (behind(slow, leader) ?? 0) >= 20);
  await until(() => behind(other, leader) === 0);
  expect(behind(leader, slow)).toBeNull();
});

test("a member's request to remove itself succeeds if it learns of the removal from its peers", async () => {
  await using directory = await temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const members = await startThree(directory.path, stack, STEADY);
  const leader = await until(() => members.find(({ server }) => server.leader === server.id)?.server.id);
  const follower = await until(() =>
    members.find(
      ({ server }) => server.id !== leader && server.readiness.isReady && server.clusterVersion !== null,
    ),
  );

  follower.disk.hold(); // so that it cannot apply the removal itself
  await follower.server.removeMember(follower.server.id);

  follower.disk.release();
  expect(await follower.server.stopped).toBe("removed");
});

/** Starts a cluster, and returns a member with the given role whose disk hangs. */
async function startWithHungDisk(
  path: string,
  stack: AsyncDisposableStack,
  isLeader: boolean,
  featureLevel: 0 | 3 = 3,
) {
  const members = await startThree(path, stack, { ...STEADY, featureLevel, strictRemovalCheck: true });
  await until(() =>
    members.every(({ server }) => server.featureLevel === featureLevel && server.readiness.isReady),
  );
  for (const { server } of members) await server.do(newRequest("QGET", "/1"));
  const sick = members.find(({ server }) => (server.leader === server.id) === isLeader)!;
  sick.disk.hold();
  const servers = members.map(({ server }) => server);
  return {
    sick: sick.server,
    disk: sick.disk,
    healthy: servers.find((one) => one !== sick.server)!,
    servers,
  };
}

test.each([true, false])(
  "at level 3, a member with a hung disk serves and reports the stall (leader: %s)",
  { timeout: 180_000 },
  async (isLeader) => {
    await using directory = await temporaryDirectory();
    await using stack = new AsyncDisposableStack();
    const { sick, disk } = await startWithHungDisk(directory.path, stack, isLeader);

    // These exceed the leader's window of appends.
    for (let n = 0; n < 700; n++) await sick.do({ ...newRequest("PUT", "/1/a"), val: `/0/members/${n}` });
    await sick.do(newRequest("QGET", "/1/a"));

    expect(sick.peek("/1/a")).toBe("/0/members/699");
    expect(sick.leader === sick.id).toBe(isLeader);
    expect(disk.waitingSyncs).toBeGreaterThan(0);
    expect(sick.metrics().diskWaitMs).toBeGreaterThan(0);
  },
);

test("a higher feature level takes effect on a member only once its WAL has it", async () => {
  await using directory = await temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const { sick, disk, healthy } = await startWithHungDisk(directory.path, stack, false, 0);

  await healthy.raiseFeatureLevel(3);
  await until(() => sick.raftStatus().commit >= healthy.raftStatus().commit);
  expect(sick.featureLevel).toBe(0);

  disk.release();
  await until(() => sick.featureLevel === 3);
});

test.each([true, false])(
  "every member judges a hung disk alike, and allows only changes that keep a quorum (leader: %s)",
  { timeout: 180_000 },
  async (isLeader) => {
    await using directory = await temporaryDirectory();
    await using stack = new AsyncDisposableStack();
    const { sick, healthy, servers } = await startWithHungDisk(directory.path, stack, isLeader);
    await until(() => sick.diskStatus.waitMs >= STEADY.electionMs);
    const reason = `${sick.id} (${sick.selfStats().name}) has a stalled disk`;

    for (const server of servers) {
      const faults = [...(await server.quorumFaults())].filter(([, fault]) => fault !== null);
      expect(faults).toEqual([[sick.id, "disk stalled"]]);
      await expect(server.removeMember(healthy.id)).rejects.toThrow(reason);
      await expect(server.addMember(["http://127.0.0.1:1"])).rejects.toThrow(reason);
      await expect(server.addMember(["http://127.0.0.1:1"], { etcd3Checks: true })).rejects.toThrow(reason);
    }
    if (!isLeader) {
      const leader = servers.find(({ id }) => id === sick.leader)!;
      const transfer = leader.maintenance.transferLeadership(sick.id);
      await expect(transfer).rejects.toMatchObject({ etcdCause: "the transferee has a stalled disk" });
    }
    expect(sick.diskStatus.savedIndex).toBeLessThan(sick.raftIndex);

    await healthy.removeMember(sick.id);
    await healthy.do(newRequest("PUT", "/1/after"));
  },
);

test("an account change takes effect on a member only once its WAL has it", async () => {
  await using directory = await temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const { sick, disk, healthy } = await startWithHungDisk(directory.path, stack, false);

  await healthy.do({ ...newRequest("PUT", "/2/enabled"), val: "true" });
  await until(() => sick.raftStatus().commit >= healthy.raftStatus().commit);
  expect(sick.peek("/2/enabled")).toBeNull();

  disk.release();
  await until(() => sick.peek("/2/enabled") === "true");
});
