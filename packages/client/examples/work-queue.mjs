// A work queue: workers process each job at least once. A job that fails or crashes its worker is retried, and becomes a
// dead letter after its last attempt.
//
//   node work-queue.mjs                                   starts a worker
//   node work-queue.mjs ann@example.org bob@example.org   adds two jobs
//   node work-queue.mjs --requeue                         retries the dead letters

import { setTimeout as sleep } from "node:timers/promises";
import { Client, Queue } from "@kv/client";

const client = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });
const mails = new Queue(client, "/mails", { attempts: 2 });
const words = process.argv.slice(2);

try {
  if (words.length === 0) await work();
  else if (words[0] === "--requeue") await requeue();
  else for (const address of words) console.log(`added job ${await mails.put(address)}`);
} finally {
  await client.close();
}

/** Processes jobs until SIGINT or SIGTERM, which lets the running jobs finish. */
async function work() {
  const shutdown = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => shutdown.abort());
  await mails.consume((item) => sendMail(item.value, item.signal), {
    concurrency: 10,
    signal: shutdown.signal,
    onError: (error, item) => console.error(`attempt ${item?.attempt} failed: ${String(error)}`),
  });
}

async function requeue() {
  for await (const letter of mails.deadLetters())
    if (await letter.requeue()) console.log(`requeued ${letter.text}, which failed with: ${letter.error}`);
}

/** Replace this with your work. Make it idempotent, because a job can be delivered twice. */
async function sendMail(address, signal) {
  if (!address.includes("@")) throw new Error(`${address} is not an email address`);
  await sleep(100, undefined, { signal });
  console.log(`sent mail to ${address}`);
}
