// Leader election: one candidate at a time runs a job. A leader that loses its leadership campaigns again.
// The job's writes are fenced by a transaction, which needs `kvd --feature-level=3`.
//
//   node leader-election.mjs NAME    (in several terminals)

import { setTimeout as sleep } from "node:timers/promises";
import { Client, campaign } from "@kv/client";

const name = process.argv[2] ?? `pid-${process.pid}`;
const shutdown = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => shutdown.abort());
const client = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });

try {
  while (!shutdown.signal.aborted) {
    console.log(`${name} is campaigning`);
    const leadership = await campaign(client, "/election", name, { ttl: 10, signal: shutdown.signal });
    console.log(`${name} is the leader, with fencing token ${leadership.fencingIndex}`);
    try {
      await lead(leadership, AbortSignal.any([shutdown.signal, leadership.signal]));
    } catch (error) {
      // Campaign again after a lost key or an outage. Other errors, such as a denied write, would repeat.
      const isOutage = error.outcomeUnknown || error.code === "E_UNREACHABLE" || error.code === "E_TIMEOUT";
      if (!leadership.signal.aborted && !isOutage) throw error;
    } finally {
      console.log(`${name} is no longer the leader`);
      // Resign, so that the next candidate need not wait for the TTL.
      await leadership
        .release({ signal: AbortSignal.timeout(5_000) })
        .catch((error) => console.error(`could not resign, so the key will expire: ${String(error)}`));
    }
  }
} catch (error) {
  if (!shutdown.signal.aborted) throw error;
} finally {
  await client.close();
}

/** Runs the job every second, until `signal` aborts or the server rejects this leader's write. */
async function lead(leadership, signal) {
  for (;;) {
    // The server evaluates the check, so a leader that was paused cannot overwrite its successor's work.
    const { ok } = await client
      .txn()
      .check(leadership.check)
      .set("/report", `written by ${name} at ${new Date().toISOString()}`)
      .commit({ signal });
    if (!ok) return;
    await sleep(1_000, undefined, { signal });
  }
}
