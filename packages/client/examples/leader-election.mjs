// Leader election: one candidate at a time runs a job, and campaigns again after a loss or an outage.
//
//   node leader-election.mjs NAME    (in several terminals)

import { setTimeout as sleep } from "node:timers/promises";
import { Client, whileLeader } from "@kv/client";

const name = process.argv[2] ?? `pid-${process.pid}`;
const shutdown = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => shutdown.abort());
const client = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });

console.log(`${name} is campaigning`);
try {
  await whileLeader(client, "/election", writeReports, { value: name, signal: shutdown.signal });
} finally {
  await client.close();
}

/** Writes a report every second, until this leader's term ends. */
async function writeReports({ check, fencingIndex, signal }) {
  console.log(`${name} is the leader, with fencing token ${fencingIndex}`);
  signal.addEventListener("abort", () => console.log(`${name} is no longer the leader`));
  for (;;) {
    // The server evaluates the check, so a leader that was paused cannot overwrite its successor's work.
    const report = `written by ${name} at ${new Date().toISOString()}`;
    const { ok } = await client.txn().check(check).set("/report", report).commit({ signal });
    if (!ok) return;
    await sleep(1_000, undefined, { signal });
  }
}
