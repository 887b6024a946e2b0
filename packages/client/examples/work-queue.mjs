// A work queue: workers process each job at least once, and move jobs that fail to a dead-letter queue.
// If a worker crashes, another one gets its job when the TTL expires.
//
//   node work-queue.mjs                                   starts a worker
//   node work-queue.mjs ann@example.org bob@example.org   adds two jobs

import { setTimeout as sleep } from "node:timers/promises";
import { Client, Queue } from "@kv/client";

const client = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });
const mails = new Queue(client, "/mails", { ttl: 10 });
const deadLetters = new Queue(client, "/dead-mails", { ttl: 10 });
const addresses = process.argv.slice(2);

try {
  for (const address of addresses) console.log(`added job ${await mails.put(address)}`);
  if (addresses.length === 0) await work();
} finally {
  await client.close();
}

/** Processes jobs until SIGINT or SIGTERM, which lets the current job finish. */
async function work() {
  const shutdown = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => shutdown.abort());
  try {
    for (;;) await handle(await mails.take({ signal: shutdown.signal }));
  } catch (error) {
    if (error !== shutdown.signal.reason) throw error;
  }
}

async function handle(job) {
  try {
    try {
      await sendMail(job.value, job.signal);
    } catch (error) {
      if (job.signal.aborted) return; // The claim was lost, so another worker gets the job.
      await deadLetters.put(job.value);
      console.error(`job ${job.index} failed: ${String(error)}`);
    }
    await job.done();
  } finally {
    await job.close(); // Returns the job to the queue unless it is done.
  }
}

/** Replace this with your work. Make it idempotent, because a job can be delivered twice. */
async function sendMail(address, signal) {
  if (!address.includes("@")) throw new Error(`${address} is not an email address`);
  await sleep(100, undefined, { signal });
  console.log(`sent mail to ${address}`);
}
