// Prints the bytes received and the requests per job (`take` and `done`) of a new consumer, while the queue has other jobs
// in progress, delayed or dead. It exits with status 1 if a hundred times as many make a job twice as expensive.

import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { Client, Queue } from "../../../packages/client/src/index.ts";
import { startTestServer } from "../../../packages/client/src/testing/index.ts";

const JOBS = 20;
const BACKLOG = 200;
const SIZES = [20, 2_000];
const BATCH = 20;

/** Each brings one more job into its state. */
const STATES: Record<string, (queue: Queue) => Promise<unknown>> = {
  "in progress": (queue) => queue.put("job").then(() => queue.take()),
  delayed: (queue) => queue.put("job", { delayMs: 3_600_000 }),
  dead: (queue) => queue.put("job").then(async () => (await queue.take()).fail("failed")),
};

const sockets: Socket[] = [];
subscribe("undici:client:connected", (message) => sockets.push((message as { socket: Socket }).socket));

process.stdout.write(
  `| Other jobs | ${SIZES.map((size) => `${size} jobs`).join(" | ")} |\n| --- | --- | --- |\n`,
);
for (const [state, addJob] of Object.entries(STATES)) {
  const costs = [];
  for (const size of SIZES) costs.push(await measure(addJob, size));
  const cells = costs.map(
    ({ bytes, requests }) => `${Math.round(bytes)} bytes, ${requests.toFixed(1)} requests`,
  );
  process.stdout.write(`| ${state} | ${cells.join(" | ")} |\n`);
  const [small, large] = costs;
  if (large!.bytes > 2 * small!.bytes || large!.requests > 2 * small!.requests) process.exitCode = 1;
}

async function measure(
  addJob: (queue: Queue) => Promise<unknown>,
  size: number,
): Promise<{ bytes: number; requests: number }> {
  await using server = await startTestServer();
  const others = new Queue(server.client, "/jobs", { ttl: 3_600, attempts: 1 });
  for (let n = 0; n < size; n += BATCH)
    await Promise.all(Array.from({ length: BATCH }, () => addJob(others)));
  for (let n = 0; n < BACKLOG; n++) await others.put("job");

  let requests = 0;
  sockets.length = 0;
  await using client = new Client({ endpoints: [server.url], onRequest: () => void requests++ });
  const queue = new Queue(client, "/jobs");
  for (let n = 0; n < JOBS; n++) await (await queue.take()).done();
  const bytes = sockets.reduce((sum, socket) => sum + socket.bytesRead, 0);
  if (bytes === 0) throw new Error("the consumer's connections were not observed");
  return { bytes: bytes / JOBS, requests: requests / JOBS };
}
