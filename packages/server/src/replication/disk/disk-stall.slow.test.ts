// Runs three members in this process over real sockets, to check that a hung disk does not stall the cluster.

import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import type { HttpHandler } from "@kv/rafthttp/http";
import { listenKv } from "../../http/engine/kv/kv.ts";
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
  timing: { readonly heartbeatMs: number; readonly electionMs: number },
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
      const own = { name, initialCluster, initialAdvertisePeerUrls: [urls[i] ?? ""], ...timing };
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

test("a leader with a hung disk gives up leadership, so that keys keep expiring", async () => {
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
