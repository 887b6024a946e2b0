// Compares a gateway with the v2 API of its upstream etcd, and its writes with a bare v3 client.
//
//   pnpm bench gateway

import process from "node:process";
import { parseArgs } from "node:util";
import { startEtcd, TestGateway } from "../../testing/harness/gateway.ts";
import { EtcdClient } from "../../packages/gateway/src/etcd/client.ts";
import { median } from "../harness/median.ts";
import { fill } from "../load/operations.ts";
import { runWrk } from "../load/wrk.ts";

const CONNECTIONS = 64;
const VALUE = Buffer.alloc(64, "v");
const KEYS = 1_000;

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "5" }, seconds: { type: "string", default: "2" } },
});
const seconds = Number(values.seconds);

await using stack = new AsyncDisposableStack();
const [etcd] = await startEtcd(1, ["--enable-v2=true"]);
if (etcd === undefined) throw new Error("no etcd");
stack.use(etcd);
const gateway = await stack.use(await TestGateway.at([etcd.clientUrl])).start();
const servers = { etcd: etcd.clientUrl, gateway: gateway.clientUrl };

for (const operation of ["get", "put"] as const) {
  const rates: Record<string, number[]> = { etcd: [], gateway: [], bare: [] };
  for (const url of Object.values(servers)) {
    await fill(url, operation);
    await rateOf(url, operation); // warm-up
  }
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const [name, url] of Object.entries(servers)) rates[name]?.push(await rateOf(url, operation));
    if (operation === "put") rates["bare"]?.push(await bareRate(etcd.clientUrl));
  }
  const shown = Object.entries(rates).filter(([, found]) => found.length > 0);
  const text = shown.map(([name, found]) => `${name} ${Math.round(median(found))}/s`).join(", ");
  process.stdout.write(`${operation}, ${CONNECTIONS} connections: ${text}\n`);
}

async function rateOf(url: string, operation: "get" | "put"): Promise<number> {
  const load = { operation, connections: CONNECTIONS, seconds, directory: "/bench-new", cpus: null };
  const sample = await runWrk(url, load, () => () => ({}));
  return sample.requests / sample.seconds;
}

/** Measures puts through the gateway's etcd client alone. */
async function bareRate(endpoint: string): Promise<number> {
  const client = new EtcdClient({ endpoints: [endpoint], tls: () => null, user: null, onEndpoint: () => {} });
  const startMs = performance.now();
  let count = 0;
  const write = async (): Promise<void> => {
    while (performance.now() - startMs < seconds * 1_000) {
      const key = Buffer.from(`/bare/${count++ % KEYS}`);
      await client.txn({ compares: [], changes: [{ key, value: VALUE, lease: 0n }] });
    }
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, write));
  client.close();
  return (count * 1_000) / (performance.now() - startMs);
}
