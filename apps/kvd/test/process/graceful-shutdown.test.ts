// Gateways and proxies that are stopped cleanly while clients use them, as in an upgrade. Gateways need an installed etcd.

import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { Client } from "@kv/client";
import { describe, expect, test } from "vitest";
import { TestGateway } from "./harness/gateway.ts";
import { get, put, request } from "./harness/keys.ts";
import { initialCluster, newMember } from "./harness/member.ts";
import { etcdWithV2, hasEtcd, kvctl, newGateway, used, v3 } from "./harness/moves.ts";
import { Relay } from "./harness/relay.ts";
import { until } from "./harness/until.ts";

const CLEAN_END = { code: null, signal: "SIGTERM" };
const CLIENTS = 8;

/** More than all else that is sent on the line, and an answer with it comes in chunks. */
const LONG_VALUE = "x".repeat(20_000);

/** More than a gateway takes for usual. */
const SLOW_MS = 300;

async function gatewayOf(api: "v2" | "v3", flags: readonly string[]) {
  const etcd = await etcdWithV2();
  if (api === "v2") await kvctl(etcd.clientUrl, "gateway", "to-v2");
  const line = used(await Relay.to(etcd.clientUrl));
  return { line, front: await used(await TestGateway.at([line.url], flags)).start() };
}

async function proxy(flags: readonly string[]) {
  const [member, front] = [used(await newMember("member")), used(await newMember("proxy"))];
  const line = used(await Relay.to(member.clientUrl));
  await member.start([...initialCluster([member]), "--advertise-client-urls", line.url]);
  await front.spawn([...initialCluster([member]), "--proxy", "on", ...flags]).logged(/listening for client/);
  await until("a member behind the proxy", () => get(front.clientUrl, "/"));
  return { line, front };
}

/** Resolves when the line has fallen silent behind a write. */
async function writeOnItsWay(url: string, line: Relay): Promise<{ outcome: Promise<string> }> {
  const sent = line.carried(LONG_VALUE.length).then(() => line.silence());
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

describe.each(["kv", "node"])("with the engine %s", (engine) => {
  const flags = ["--http-engine", engine];

  test.for([
    ["a proxy", () => proxy(flags), true],
    ["a gateway", () => gatewayOf("v3", flags), hasEtcd],
    ["a gateway to etcd's own v2 API", () => gatewayOf("v2", flags), hasEtcd],
  ] as const)(
    "%s that stops lets nobody in and answers a slow write",
    async ([, start, canRun], { skip }) => {
      skip(!canRun);
      const { line, front } = await start();
      const { outcome } = await writeOnItsWay(front.clientUrl, line);

      const ended = front.process.kill("SIGTERM");
      await until("a closed port", async () => (await isRefused(front.clientUrl)) || null);
      await delay(SLOW_MS);
      line.mend();

      expect(await outcome).toBe("acknowledged");
      expect(await ended).toStrictEqual(CLEAN_END);
    },
  );
});

test("a proxy stops although its member stays silent and a client watches", async () => {
  const { line, front } = await proxy([]);
  const watch = await request("GET", `${front.clientUrl}/v2/keys/b?wait=true`, { timeoutMs: 60_000 });
  const { outcome } = await writeOnItsWay(front.clientUrl, line);

  expect(await front.process.kill("SIGTERM")).toStrictEqual(CLEAN_END);

  expect(await outcome).not.toMatch(/acknowledged|Timeout/);
  await expect(watch.text()).rejects.toThrow("terminated");
});

describe.skipIf(!hasEtcd)("a gateway that stops", () => {
  test("costs no client a write that knows another one", async () => {
    const etcd = await etcdWithV2();
    const gateways = [await newGateway(etcd), await newGateway(etcd)];
    const endpoints = gateways.map(({ clientUrl }) => clientUrl);
    const failures: string[] = [];
    let acknowledgedCount = 0;
    const enough = new AbortController();
    // Each write follows the last answer at once, so that some are on their way at each stop, however fast the machine is.
    const writing = Array.from({ length: CLIENTS }, async (_, n) => {
      await using client = new Client({ endpoints });
      while (!enough.signal.aborted) {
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
        expect(await gateway.process.kill("SIGTERM")).toStrictEqual(CLEAN_END);
        await gateway.start();
      }
    } finally {
      enough.abort();
      await Promise.all(writing);
    }

    expect(failures).toStrictEqual([]);
    expect((await v3(etcd, "get", "--prefix", "/jobs/")).match(/^job$/gm)).toHaveLength(acknowledgedCount);
  });
});
