// Runs the table of operations on kv and on etcd, and reports what each application noticed.
//
//   pnpm bench operations [--only NAME,...] [--megabytes 1,10,100] [--servers kv,etcd] [--rounds 1] [--ttl 10]
//                         [--clients 9]

import process from "node:process";
import { parseArgs } from "node:util";
import { ETCD_35 } from "../../testing/harness/etcd3-cluster.ts";
import { runRow, type Impact, type Row } from "../../testing/operations/row.ts";
import type { Server } from "../../testing/operations/run.ts";
import { ROWS } from "../../testing/operations/table.ts";
import { numbers, oneOf, positiveNumber, split } from "./options.ts";
import { orderOf } from "../harness/programs.ts";
import { markdown } from "../report/table.ts";

const SERVERS: readonly Server[] = ["kv", "etcd"];

/** An outage lasts this much longer than a TTL, so that a session that is not renewed expires. */
const OUTAGE_MARGIN_MS = 3_000;

const NAMES = ROWS.map(({ name }) => name);
const { values: options } = parseArgs({
  options: {
    only: { type: "string", default: NAMES.join(",") },
    megabytes: { type: "string", default: "1" },
    servers: { type: "string", default: SERVERS.join(",") },
    rounds: { type: "string", default: "1" },
    // Go's client picks a member at random, so this many make it likely that each member renews a session.
    clients: { type: "string", default: "9" },
    ttl: { type: "string", default: "10" },
  },
});
const names = split(options.only).map((name) => oneOf(NAMES, name));
const servers = split(options.servers).map((name) => oneOf(SERVERS, name));
const [rounds, ttlSeconds] = [positiveNumber(options.rounds), positiveNumber(options.ttl)];
const contenders = positiveNumber(options.clients);
if (ETCD_35 === "")
  throw new Error("set KV_NEWER_ETCD to the path of etcd 3.5, next to its etcdctl and etcdutl");

const lines: string[][] = [];
for (const row of ROWS.filter(({ name, isAvailable }) => names.includes(name) && (isAvailable?.() ?? true)))
  for (const megabytes of numbers(options.megabytes)) {
    const measured = await measure(row, megabytes);
    for (const line of measured) console.error(line.join(" | "));
    lines.push(...measured);
  }
const counts = ["Writes", "Failed calls", "Duplicates", "Ended watches", "Lost sessions"];
console.log(
  markdown(["Operation", "Server and client", "Data (MB)", ...counts, "Longest pause (ms)"], lines),
);

/** Returns one line per server and client. A violation is printed immediately, and sets the exit status. */
async function measure(row: Row, megabytes: number): Promise<string[][]> {
  const applicable = servers.filter((server) => server === "kv" || row.appliesToEtcd);
  const samples: (Impact & { server: Server })[] = [];
  for (let round = 1; round <= rounds; round++) {
    for (const server of orderOf(applicable, round)) {
      console.error(`[${process.uptime().toFixed(0)} s] ${row.name} on ${server} with ${megabytes} MB`);
      const load = { contenders, ttlSeconds, outageMs: ttlSeconds * 1_000 + OUTAGE_MARGIN_MS };
      const { violations, impacts, logs } = await runRow(row, { server, megabytes, ...load });
      if (violations.length > 0) {
        console.error([logs, ...violations.map((violation) => `FAILED: ${violation}`)].join("\n"));
        process.exitCode = 1;
      }
      samples.push(...impacts.map((impact) => ({ ...impact, server })));
    }
  }
  return [...Map.groupBy(samples, ({ server, label }) => `${server}, ${label}`)].map(([label, group]) => {
    // The cell stays empty if the program does not count the event.
    const sum = (countOf: (impact: Impact) => number | undefined) => {
      const known = group.flatMap((impact) => countOf(impact) ?? []);
      return known.length === 0 ? "" : known.reduce((total, count) => total + count);
    };
    const cells = [
      megabytes,
      sum(({ writeCount }) => writeCount),
      sum((impact) => impact.counts.get("failed call")),
      sum((impact) => impact.counts.get("duplicate")),
      sum((impact) => impact.counts.get("ended watch")),
      sum((impact) => impact.counts.get("lost session")),
      Math.max(...group.map(({ longestPauseMs }) => longestPauseMs)),
    ];
    return [row.name, label, ...cells.map(String)];
  });
}
