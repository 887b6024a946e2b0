// Compares the keys per second that kvd stores with transactions of 100 writes and with single PUTs.

import { median } from "../harness/median.ts";
import { startMeter } from "../harness/meter.ts";
import { fill } from "../load/operations.ts";
import type { ServerOptions } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";
import { runWrk } from "../load/wrk.ts";

/** The keys that one request writes. load.lua builds the requests. */
const KEYS_PER_REQUEST = { put: 1, txn: 100 } as const;
const CONNECTIONS = 64;
const WARM_UP_SECONDS = 3;

/** Medians over all rounds. */
export interface TxnThroughput {
  readonly members: number;
  readonly putKeysPerSecond: number;
  readonly txnKeysPerSecond: number;
  /** The median ratio of consecutive sample pairs. */
  readonly ratio: number;
  /** CPU time of all members per key, in microseconds. */
  readonly putCpuPerKey: number;
  readonly txnCpuPerKey: number;
}

/** Takes alternating samples on one cluster at feature level 3. */
export async function measureTransactions(
  options: ServerOptions & { readonly rounds: number; readonly seconds: number },
): Promise<TxnThroughput> {
  await using server = await startServer("kvd", { ...options, featureLevel: 3 });
  const url = await server.url();
  await fill(url, "put");
  const sample = async (operation: "put" | "txn", seconds: number) => {
    const load = { operation, connections: CONNECTIONS, seconds, directory: "/bench", cpus: options.cpus };
    const seen = await runWrk(url, load, (wrkPid) => startMeter(server.pids, wrkPid));
    const keys = seen.requests * KEYS_PER_REQUEST[operation];
    return { rate: keys / seen.seconds, cpu: (seen.cpuSeconds * 1e6) / keys };
  };
  for (const operation of ["put", "txn"] as const) await sample(operation, WARM_UP_SECONDS);
  const pairs = [];
  for (let round = 0; round < options.rounds; round++)
    pairs.push({ put: await sample("put", options.seconds), txn: await sample("txn", options.seconds) });
  return {
    members: options.members,
    putKeysPerSecond: median(pairs.map(({ put }) => put.rate)),
    txnKeysPerSecond: median(pairs.map(({ txn }) => txn.rate)),
    ratio: median(pairs.map(({ put, txn }) => txn.rate / put.rate)),
    putCpuPerKey: median(pairs.map(({ put }) => put.cpu)),
    txnCpuPerKey: median(pairs.map(({ txn }) => txn.cpu)),
  };
}

/** Formats the results as a Markdown table. */
export function transactionTable(results: readonly TxnThroughput[]): string {
  return [
    "| members | PUT keys/s | txn keys/s | txn ÷ PUT | PUT CPU µs/key | txn CPU µs/key |",
    "| ---: | ---: | ---: | ---: | ---: | ---: |",
    ...results.map(({ members, putKeysPerSecond, txnKeysPerSecond, ratio, putCpuPerKey, txnCpuPerKey }) => {
      const rates = `${putKeysPerSecond.toFixed(0)} | ${txnKeysPerSecond.toFixed(0)} | ${ratio.toFixed(2)}`;
      return `| ${members} | ${rates} | ${putCpuPerKey.toFixed(1)} | ${txnCpuPerKey.toFixed(1)} |`;
    }),
  ].join("\n");
}
