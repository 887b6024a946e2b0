// Tests gateways while etcd members are killed or upgraded. Every acknowledged write must survive, and a
// watch that stays open must deliver it exactly once.

import process from "node:process";
import { Client } from "@kv/client";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { EventStream } from "../../../../testing/harness/event-stream.ts";
import { startEtcd, TestGateway } from "../../../../testing/harness/gateway.ts";
import { getJson } from "../../../../testing/harness/keys.ts";
import { IS_PUBLISHED, Member } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";
import { WriteLoad } from "../../../../testing/harness/write-load.ts";

const hasEtcd = isInstalled("etcd", ["--version"]);
/** Colon-separated paths of newer etcd binaries, in upgrade order. */
const NEWER_ETCD = (process.env["KV_NEWER_ETCD"] ?? "").split(":").filter((program) => program !== "");
const KILLS = 4;
const TIMEOUT_MS = 180_000;

let stack: AsyncDisposableStack;
beforeEach(() => {
  stack = new AsyncDisposableStack();
});
afterEach(() => stack.disposeAsync());

async function start(): Promise<{
  readonly etcd: readonly Member[];
  readonly gateways: readonly TestGateway[];
}> {
  const etcd = await startEtcd(3);
  for (const member of etcd) stack.use(member);
  const endpoints = etcd.map(({ clientUrl }) => clientUrl);
  const gateways = [await TestGateway.at(endpoints), await TestGateway.at(endpoints.toReversed())];
  for (const gateway of gateways) await stack.use(gateway).start();
  return { etcd, gateways };
}

/** Returns the cluster version, which is the lowest version among the members. */
async function clusterVersion([member]: readonly Member[]): Promise<string> {
  return (await getJson<{ etcdcluster: string }>(`${member?.clientUrl}/version`)).etcdcluster;
}

/**
 * Writes through all gateways while `disturb` runs, then compares the acknowledged writes with the stored
 * keys and the watch events.
 */
async function expectNothingLost(
  gateways: readonly TestGateway[],
  disturb: (load: WriteLoad) => Promise<void>,
): Promise<void> {
  const urls = gateways.map(({ clientUrl }) => clientUrl);
  const [first = ""] = urls;
  const stream = stack.use(await EventStream.open(first, "/load"));
  const load = new WriteLoad(urls, 4);
  await load.more(50);
  await disturb(load);
  await load.more(50);
  await load.stop();

  for (const url of urls) expect(await load.differences(url)).toStrictEqual([]);
  const last = Math.max(...[...load.acknowledged.values()].map(({ modifiedIndex }) => modifiedIndex));
  await until("the last event", () =>
    stream.events.some(({ node }) => node.modifiedIndex >= last) ? true : null,
  );
  const eventCounts = new Map<string, number>();
  for (const { node } of stream.events) eventCounts.set(node.key, (eventCounts.get(node.key) ?? 0) + 1);
  const wrong = [...load.acknowledged.keys()].filter((key) => eventCounts.get(key) !== 1);
  expect(wrong).toStrictEqual([]);
  expect([...eventCounts.values()].filter((count) => count !== 1)).toStrictEqual([]);
}

describe.runIf(hasEtcd)("gateway failover", () => {
  test("loses and duplicates no writes while etcd members are killed", { timeout: TIMEOUT_MS }, async () => {
    const { etcd, gateways } = await start();

    await expectNothingLost(gateways, async (load) => {
      for (let count = 0; count < KILLS; count++) {
        const member = etcd[count % etcd.length];
        await member?.crash();
        await load.more(30);
        await member?.spawn().logged(IS_PUBLISHED);
      }
    });
  });

  test(
    "transfers through two gateways keep their sum while etcd's leader is killed",
    { timeout: TIMEOUT_MS },
    async () => {
      const { etcd, gateways } = await start();
      const clients = gateways.map(({ clientUrl }) => stack.use(new Client({ endpoints: [clientUrl] })));
      const accounts = ["/bank/a", "/bank/b", "/bank/c"];
      for (const key of accounts) await clients[0]!.keys.set(key, "100");
      const sums = new Set<number>();
      const progress = { committed: 0, goal: Infinity };
      const transfer = async (client: Client, position: number): Promise<void> => {
        const nodes = await client.keys.getMany(accounts, { stale: position % 2 === 0 });
        sums.add(nodes.reduce((sum, node) => sum + Number(node?.value), 0));
        const [from, to] = [nodes[position % 3]!, nodes[(position + 1) % 3]!];
        const txn = client.txn().check(from).check(to);
        txn.set(from.key, String(Number(from.value) - 1)).set(to.key, String(Number(to.value) + 1));
        if ((await txn.commit()).ok) progress.committed++;
      };
      const workers = [...clients, ...clients].map(async (client, first) => {
        for (let position = first; progress.committed < progress.goal; position++)
          await transfer(client, position).catch((error: { outcomeUnknown?: boolean }) => {
            if (error.outcomeUnknown !== true) throw error;
          });
      });

      await until("transfers", () => (progress.committed >= 30 ? true : null));
      const leader = await until("etcd's leader", async () => {
        for (const member of etcd)
          if (/^etcd_server_is_leader 1/m.test(await (await fetch(`${member.clientUrl}/metrics`)).text()))
            return member;
        return null;
      });
      await leader.crash();
      progress.goal = progress.committed + 30;
      await Promise.all(workers);

      expect([...sums]).toEqual([300]);
    },
  );

  test.runIf(NEWER_ETCD.length > 0)(
    "loses and duplicates no writes during a rolling upgrade of etcd",
    { timeout: TIMEOUT_MS },
    async () => {
      const { etcd, gateways } = await start();
      const running = [...etcd];

      await expectNothingLost(gateways, async (load) => {
        for (const program of NEWER_ETCD) {
          const before = await clusterVersion(running);
          for (const [i, old] of running.entries()) {
            await old.process.kill("SIGTERM");
            await load.more(30);
            const { name, dir, clientUrl, peerUrl } = old;
            running[i] = stack.use(new Member({ name, dir, clientUrl, peerUrl, command: [program] }));
            await running[i].start();
            await load.more(30);
          }
          // etcd cannot skip a minor version, so wait for the cluster version to advance.
          await until("the new version", async () =>
            (await clusterVersion(running)) === before ? null : true,
          );
        }
      });
    },
  );

  test("recovers after all etcd members crash", { timeout: TIMEOUT_MS }, async () => {
    const { etcd, gateways } = await start();

    await expectNothingLost(gateways, async () => {
      await Promise.all(etcd.map((member) => member.crash()));
      await Promise.all(etcd.map((member) => member.spawn().logged(IS_PUBLISHED)));
    });
  });
});
