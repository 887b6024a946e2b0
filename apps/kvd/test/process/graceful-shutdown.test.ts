// Shuts down gateways and proxies gracefully while clients use them, as in an upgrade. The gateway tests need
// etcd.

import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "@kv/client";
import { describe, expect, test } from "vitest";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { get, put, request } from "../../../../testing/harness/keys.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import {
  etcdWithV2,
  hasEtcd,
  kvctl,
  newGateway,
  autoDispose,
  v3,
} from "../../../../testing/harness/migration.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { until } from "../../../../testing/harness/until.ts";

const CLEAN_EXIT = { code: null, signal: "SIGTERM" };
const CLIENTS = 8;

/** Larger than all other traffic through the relay, and large enough for a chunked response. */
const LONG_VALUE = "x".repeat(20_000);

/** Longer than a gateway's threshold for a slow request. */
const SLOW_MS = 300;

async function gatewayOf(api: "v2" | "v3", flags: readonly string[]) {
  const etcd = await etcdWithV2();
  if (api === "v2") await kvctl(etcd.clientUrl, "gateway", "to-v2");
  const relay = autoDispose(await Relay.to(etcd.clientUrl));
  return { relay, front: await autoDispose(await TestGateway.at([relay.url], flags)).start() };
}

async function proxy(flags: readonly string[]) {
  const [member, front] = [autoDispose(await newMember("member")), autoDispose(await newMember("proxy"))];
  const relay = autoDispose(await Relay.to(member.clientUrl));
  await member.start([...initialCluster([member]), "--advertise-client-urls", relay.url]);
  await front.spawn([...initialCluster([member]), "--proxy", "on", ...flags]).logged(/listening for client/);
  await until("a member behind the proxy", () => get(front.clientUrl, "/"));
  return { relay, front };
}

/** Starts a write, and resolves when the relay has forwarded it and stalled. */
async function startStalledWrite(url: string, relay: Relay): Promise<{ outcome: Promise<string> }> {
  const sent = relay.carried(LONG_VALUE.length).then(() => relay.silence());
  const outcome = put(url, "/a", LONG_VALUE).then(() => "acknowledged", String);
  await sent;
  return { outcome };
}

function isRefused(url: string): Promise<boolean> {
  const { hostname, port } = new URL(url);
  return new Promise((resolve) => {
    const socket = connect(Number(port), hostname, () => {
      socket.destroy();
      resolve(false);
    });
    socket.on("error", (error: NodeJS.ErrnoException) => resolve(error.code === "ECONNREFUSED"));
  });
}

describe.each(["kv", "node"])("with --http-engine=%s", (engine) => {
  const flags = ["--http-engine", engine];

  test.for([
    ["a proxy", () => proxy(flags), true],
    ["a gateway", () => gatewayOf("v3", flags), hasEtcd],
    ["a gateway that forwards to etcd's v2 API", () => gatewayOf("v2", flags), hasEtcd],
  ] as const)(
    "%s that is shutting down refuses new connections and completes a slow write",
    async ([, start, canRun], { skip }) => {
      skip(!canRun);
      const { relay, front } = await start();
      const { outcome } = await startStalledWrite(front.clientUrl, relay);

      const ended = front.process.kill("SIGTERM");
      await until("a closed port", async () => (await isRefused(front.clientUrl)) || null);
      await delay(SLOW_MS);
      relay.heal();

      expect(await outcome).toBe("acknowledged");
      expect(await ended).toStrictEqual(CLEAN_EXIT);
    },
  );
});

test("a proxy shuts down despite an unresponsive member and an open watch", async () => {
  const { relay, front } = await proxy([]);
  const watch = await request("GET", `${front.clientUrl}/v2/keys/b?wait=true`, { timeoutMs: 60_000 });
  const { outcome } = await startStalledWrite(front.clientUrl, relay);

  expect(await front.process.kill("SIGTERM")).toStrictEqual(CLEAN_EXIT);

  expect(await outcome).not.toMatch(/acknowledged|Timeout/);
  await expect(watch.text()).rejects.toThrow("terminated");
});

describe.skipIf(!hasEtcd)("a rolling restart of gateways", () => {
  test("fails no write of a client that has another endpoint", async () => {
    const etcd = await etcdWithV2();
    const gateways = [await newGateway(etcd), await newGateway(etcd)];
    const endpoints = gateways.map(({ clientUrl }) => clientUrl);
    const failures: string[] = [];
    let acknowledgedCount = 0;
    const stop = new AbortController();
    // The clients write back to back, so that writes are in flight at every shutdown on any machine.
    const writing = Array.from({ length: CLIENTS }, async (_, n) => {
      await using client = new Client({ endpoints });
      while (!stop.signal.aborted) {
        try {
          await client.keys.createInOrder(`/jobs/${n}`, "job");
          acknowledgedCount++;
        } catch (error) {
          failures.push(String(error));
        }
      }
    });

    try {
      for (const gateway of gateways) {
        const wanted = acknowledgedCount + 50;
        await until("more writes", () => acknowledgedCount >= wanted || null);
        expect(await gateway.process.kill("SIGTERM")).toStrictEqual(CLEAN_EXIT);
        await gateway.start();
      }
    } finally {
      stop.abort();
      await Promise.all(writing);
    }

    expect(failures).toStrictEqual([]);
    expect((await v3(etcd, "get", "--prefix", "/jobs/")).match(/^job$/gm)).toHaveLength(acknowledgedCount);
  });
});
