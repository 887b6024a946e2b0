// Measures how long other clients wait while a member handles a large value that needs decoding or escaping.
//
//   pnpm bench large [--other OTHER_BUILD/main.js] [--bytes 9000000] [--members 1] [--rounds 3] [--only NAME,…]

import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client, type Dispatcher } from "undici";
import { readCounters, startBuilds } from "../harness/instrumented.ts";
import { LightClient } from "../load/light-client.ts";
import { median } from "../harness/median.ts";
import type { Server } from "../harness/server.ts";

/** Keeps the request head below the server's limit. */
const QUERY_MAX_BYTES = 900_000;

const { values: options } = parseArgs({
  options: {
    other: { type: "string" },
    bytes: { type: "string", default: "9000000" },
    members: { type: "string", default: "1" },
    rounds: { type: "string", default: "3" },
    only: { type: "string" },
  },
});
const [sizeBytes, members, rounds] = [Number(options.bytes), Number(options.members), Number(options.rounds)];
if (![sizeBytes, members, rounds].every((count) => Number.isSafeInteger(count) && count > 0))
  throw new Error("--bytes, --members and --rounds must be positive integers");

const path = "/v2/keys/large";
const invalid = Buffer.alloc(sizeBytes, 0xff);
/** The reads return the value of the preceding write. A backup encodes a snapshot. */
const requests: Record<string, Dispatcher.RequestOptions> = {
  form: form(invalid),
  get: { method: "GET", path },
  backup: { method: "GET", path: "/kv/backup" },
  "raw-get": { method: "GET", path: "/kv/raw/large" },
  "raw-put": { method: "PUT", path: "/kv/raw/large", body: invalid },
  percent: form(Buffer.from("%ff".repeat(sizeBytes / 3))),
  query: { method: "PUT", path: `${path}?value=${"%ff".repeat(Math.min(sizeBytes, QUERY_MAX_BYTES) / 3)}` },
  control: form(Buffer.alloc(sizeBytes, 1)),
  plain: form(Buffer.alloc(sizeBytes, "v")),
};

await using stack = new AsyncDisposableStack();
const builds = await startBuilds(stack, { other: options.other, members, measuresStalls: true });
console.log(
  "| request | build | status | longest GET ms | leader's stall, CPU ms | followers' stall, CPU ms |",
);
console.log("| --- | --- | ---: | ---: | ---: | ---: |");
for (const name of options.only?.split(",") ?? Object.keys(requests)) {
  const request = requests[name];
  if (request === undefined) throw new Error(`--only: expected ${Object.keys(requests).join(", ")}`);
  for (const build of builds) {
    const samples: Awaited<ReturnType<typeof sample>>[] = [];
    for (let round = 0; round < rounds; round++) samples.push(await sample(build.server, request));
    const statuses = [...new Set(samples.map(({ status }) => status))].join(", ");
    const cells = (["waitMs", "leaderMs", "followerMs"] as const).map((key) =>
      median(samples.map((one) => one[key])).toFixed(0),
    );
    console.log(`| ${name} | ${build.name} | ${statuses} | ${cells.join(" | ")} |`);
  }
}

function form(value: Buffer): Dispatcher.RequestOptions {
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  return { method: "PUT", path, headers, body: Buffer.concat([Buffer.from("value="), value]) };
}

async function sample(server: Server, request: Dispatcher.RequestOptions) {
  const leader = await server.leader();
  const followers = server.members.filter((member) => member !== leader);
  await Promise.all(server.members.map(readCounters));
  const done = new AbortController();
  const [waitMs, status] = await Promise.all([
    longestGetMs(leader.url, done.signal),
    send(leader.url, request).finally(() => done.abort()),
  ]);
  // A quorum read returns once the follower has applied the write.
  for (const { url } of followers) await send(url, { method: "GET", path: "/v2/keys/probe?quorum=true" });
  const stalls = (await Promise.all(followers.map(readCounters))).map(({ stallMs }) => stallMs);
  return {
    status,
    waitMs,
    leaderMs: (await readCounters(leader)).stallMs,
    followerMs: Math.max(0, ...stalls),
  };
}

/** Reads the whole response, and returns its status. */
async function send(url: string, request: Dispatcher.RequestOptions): Promise<number> {
  const client = new Client(url);
  try {
    const { statusCode, body } = await client.request(request);
    await body.dump({ limit: Number.MAX_SAFE_INTEGER });
    return statusCode;
  } finally {
    await client.destroy();
  }
}

async function longestGetMs(url: string, done: AbortSignal): Promise<number> {
  await using client = new LightClient(url, 1);
  let longestMs = 0;
  while (!done.aborted) {
    const startMs = performance.now();
    await client.get("/probe");
    longestMs = Math.max(longestMs, performance.now() - startMs);
    await delay(2);
  }
  return longestMs;
}
