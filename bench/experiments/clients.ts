// Compares @kv/client on kvd with npm's etcd3 on etcd, each on the leader of three members.
//
//   pnpm bench clients [--callers 64,1] [--rounds 15] [--etcd3 COMMAND]

import process from "node:process";
import { parseArgs } from "node:util";
import { Client } from "../../packages/client/dist/index.js";
import { Etcd3 } from "../../testing/harness/npm-etcd3.ts";
import { preciseCpuSeconds } from "../harness/cpu-time.ts";
import { median } from "../harness/median.ts";
import { orderOf } from "../harness/programs.ts";
import type { Server } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";
import { formatValue } from "../report/rows.ts";
import { comparedCell, markdown } from "../report/table.ts";
import { positiveNumber } from "../scenarios/options.ts";

const KEYS = 1_000;
const VALUE = "v".repeat(64);
/** Three members on two cores spend about this long compiling their write paths. */
const FIRST_WARM_UP_MS = 20_000;
const WARM_UP_MS = 5_000;
const SAMPLE_MS = 250;

type Call = (key: string) => PromiseLike<unknown>;

const { values: options } = parseArgs({
  options: {
    callers: { type: "string", default: "64,1" },
    rounds: { type: "string", default: "15" },
    etcd3: { type: "string", default: "etcd" },
  },
});

const commands = { etcd: "", etcd3: options.etcd3, consul: "" };
const cluster = { members: 3, cpus: null, commands, hasDefaultSnapshots: true };
await using kvd = await startServer("kvd", { ...cluster, flags: ["--initial-feature-level=4"] });
await using etcd = await startServer("etcd3", cluster);
await using client = new Client({ endpoints: [await kvd.url()] });
using stack = new DisposableStack();
const peer = stack.adopt(new Etcd3({ hosts: await etcd.url() }), (opened) => opened.close());

/** The sets come first, because the other calls need the keys. */
const CALLS = {
  set: [(key) => client.keys.set(key, VALUE), (key) => peer.put(key).value(VALUE).exec()],
  "linearizable read": [(key) => client.keys.find(key), (key) => peer.get(key).string()],
  transaction: [
    (key) => client.txn().check({ key, value: VALUE }).set(key, VALUE).commit(),
    // oxlint-disable-next-line promise/prefer-await-to-then -- this `then` is the transaction's branch
    (key) => peer.if(key, "Value", "==", VALUE).then(peer.put(key).value(VALUE)).commit(),
  ],
} satisfies Record<string, readonly [own: Call, peer: Call]>;

await sample(kvd, CALLS.set[0], 64, FIRST_WARM_UP_MS);
await sample(etcd, CALLS.set[1], 64, FIRST_WARM_UP_MS);

console.log(markdown(["Call", "Unit", "@kv/client", "etcd3"], []));
for (const callers of options.callers.split(",").map(positiveNumber)) {
  for (const [name, [own, other]] of Object.entries(CALLS)) {
    const sides = [
      { server: kvd, call: own, samples: new Array<readonly number[]>() },
      { server: etcd, call: other, samples: new Array<readonly number[]>() },
    ];
    for (const { server, call } of sides) await sample(server, call, callers, WARM_UP_MS);
    for (let round = 0; round < positiveNumber(options.rounds); round++)
      for (const { server, call, samples } of orderOf(sides, round))
        samples.push(await sample(server, call, callers, SAMPLE_MS));
    for (const [at, unit] of ["req/s", "client's CPU µs", "members' CPU µs"].entries()) {
      const [first = 0, second = 0] = sides.map(({ samples }) => median(samples.map((one) => one[at] ?? 0)));
      console.log(
        `| ${name}, ${callers} at a time | ${unit} | ${formatValue(first)} | ${comparedCell(first, second)} |`,
      );
    }
  }
}

/** Returns the calls per second, and the CPU microseconds per call of this process and of the members. */
async function sample(server: Server, call: Call, callers: number, durationMs: number): Promise<number[]> {
  const [ownBefore, membersBefore] = [process.cpuUsage(), preciseCpuSeconds(server.pids)];
  const startMs = performance.now();
  let count = 0;
  const run = async (): Promise<void> => {
    while (performance.now() - startMs < durationMs) await call(`/bench/${count++ % KEYS}`);
  };
  await Promise.all(Array.from({ length: callers }, run));
  const rate = (1_000 * count) / (performance.now() - startMs);
  const { user, system } = process.cpuUsage(ownBefore);
  return [rate, (user + system) / count, (1e6 * (preciseCpuSeconds(server.pids) - membersBefore)) / count];
}
