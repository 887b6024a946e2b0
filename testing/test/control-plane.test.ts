// Runs three instances of the client's control-plane example while the cluster and the scheduler fail.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, keyNames, leader } from "@kv/client";
import { expect, onTestFinished, test } from "vitest";
import { startCluster } from "../harness/cluster.ts";
import { until } from "../harness/until.ts";

const EXAMPLE = join(import.meta.dirname, "../../packages/client/examples/control-plane/main.mjs");
const TENANTS = ["acme", "../other", "_hidden", "a/b ü"];
/** A paused instance keeps its claims for 30 s. */
const DRAIN_MS = 120_000;

const isWork = (file: string) => /^(?:accepted|jobs|locks) /.test(file);

async function startInstance(endpoints: readonly string[]) {
  const env = { ...process.env, KV_ENDPOINTS: endpoints.join() };
  const child = spawn(process.execPath, [EXAMPLE], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  const exited = once(child, "exit");
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (output += String(chunk)));
  const url = await until("the registration", () => /registered (\S+)/.exec(output)?.[1] ?? null);
  return { child, url, exited, output: () => output };
}

async function call(method: string, url: string, tenant: string, body?: object): Promise<unknown> {
  const query = new URLSearchParams({ tenant }).toString();
  const response = await fetch(`${url}?${query}`, { method, ...(body && { body: JSON.stringify(body) }) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url}: ${response.status} ${text}`);
  return JSON.parse(text);
}

test("each order is booked once through leader kills, a rolling restart and a paused scheduler", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => ["--initial-feature-level=4"] });
  const endpoints = cluster.members.map(({ clientUrl }) => clientUrl);
  await using root = new Client({ endpoints });
  const client = root.at("/control-plane");
  const instances = await Promise.all([1, 2, 3].map(() => startInstance(endpoints)));
  const [first] = instances;
  for (const tenant of TENANTS) await call("PUT", `${first.url}/flags`, tenant, { maxSeats: 1_000_000 });

  // An order that was booked twice, or not at all, changes its tenant's total.
  const orders: { tenant: string; order: string; seats: number }[] = [];
  const load = { isOn: true, instances };
  const ordering = (async () => {
    for (let n = 0; load.isOn; n++) {
      const order = { tenant: TENANTS[n % TENANTS.length], order: `./${n}`, seats: 1 + (n % 7) };
      orders.push(order);
      await call("POST", `${load.instances[n % load.instances.length].url}/orders`, order.tenant, order);
      await sleep(40);
    }
  })();
  const progress = async () => {
    const count = orders.length;
    await Promise.race([ordering, until("further orders", () => orders.length > count + 10 || null)]);
  };

  for (let kills = 0; kills < 2; kills++) {
    await progress();
    const member = await cluster.leader();
    await member.crash();
    await progress();
    await member.start();
  }
  for (const member of cluster.members) {
    await member.process.kill("SIGTERM");
    await member.start();
    await progress();
  }
  const schedulerUrl = async () => (await leader(client, "/scheduler"))?.value ?? null;
  const pausedUrl = await until("a scheduler", schedulerUrl);
  const paused = instances.find(({ url }) => url === pausedUrl)!;
  load.instances = instances.filter((instance) => instance !== paused);
  await progress();
  paused.child.kill("SIGSTOP");
  await until("another scheduler", async () => ![null, pausedUrl].includes(await schedulerUrl()) || null);
  await progress();
  paused.child.kill("SIGCONT");
  await progress();
  load.isOn = false;
  await ordering;

  const filesIn = async (directory: string) => {
    const nodes = await Array.fromAsync(client.keys.list(directory, { recursive: true }));
    return nodes.filter(({ dir }) => !dir).map(({ key }) => keyNames(key).join(" > "));
  };
  const settled = { timeout: DRAIN_MS, interval: 200 };
  await expect.poll(async () => (await filesIn("/")).filter(isWork), settled).toEqual([]);
  // A closing client waits only a second for the removal of a lock's directory.
  await expect.poll(() => Array.fromAsync(client.keys.list("/locks")), settled).toEqual([]);
  const urls = new Set(instances.map(({ url }) => url));
  await expect
    .poll(async () => new Set((await call("GET", `${first.url}/instances`, "")) as string[]), settled)
    .toEqual(urls);
  for (const tenant of TENANTS) {
    const seats = orders.reduce((sum, order) => sum + (order.tenant === tenant ? order.seats : 0), 0);
    expect(await call("GET", `${first.url}/tenant`, tenant)).toEqual({
      flags: { maxSeats: 1_000_000 },
      seats,
    });
  }

  for (const { child, exited, output } of instances) {
    child.kill("SIGTERM");
    expect({ exit: await exited, output: output() }).toMatchObject({ exit: [0, null] });
  }
  const expected = [
    ...TENANTS.flatMap((tenant) => [`tenants > ${tenant} > flags`, `tenants > ${tenant} > seats`]),
    ...orders.map(({ tenant, order }) => `tenants > ${tenant} > orders > ${order}`),
  ];
  expect((await filesIn("/")).toSorted()).toEqual(expected.toSorted());
}, 300_000);
