// The application on @kv/client. ../application.ts describes its settings and its reports.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { Client, ClientError, lock } from "@kv/client";
import type { ProgramSettings, Report } from "../application.ts";

const CALL_TIMEOUT_MS = 30_000;

/** The pause before a new watch or lock replaces one that has ended. */
const PAUSE_MS = 100;

const settings: ProgramSettings = JSON.parse(process.argv[2] ?? "");
const stopping = new AbortController();
process.on("SIGTERM", () => stopping.abort());

const clients = Array.from({ length: settings.contenders }, (_, at) => connect(at));
let { seenRevision } = settings;
if (seenRevision === 0) await list(clients[0]!);
void watch(clients[0]!);

await Promise.all([
  ...clients.map(write),
  ...clients.map(async (client, contender) => {
    while (!(await contend(client, contender))) await delay(PAUSE_MS);
  }),
]);
report({ type: "stopped" });

/** Each client prefers another member, so that every member has calls in flight. */
function connect(position: number): Client {
  const { endpoints, user, passwordFile } = settings;
  const credentials = () => ({ username: user, password: readFileSync(passwordFile, "utf8") });
  return new Client({
    endpoints: endpoints.map((_, at) => endpoints[(position + at) % endpoints.length]!),
    endpointOrder: "given",
    tls: {
      ca: readFileSync(settings.ca),
      cert: readFileSync(settings.cert),
      key: readFileSync(settings.key),
    },
    credentials: credentials(),
    refreshCredentials: credentials,
    timeoutMs: CALL_TIMEOUT_MS,
  });
}

async function write(client: Client, position: number): Promise<void> {
  const puts: Promise<void>[] = [];
  while (!stopping.signal.aborted) {
    puts.push(put(client, `${settings.keys}${settings.incarnation}-${position}-${puts.length}`));
    await Promise.race([puts.at(-1), delay(settings.writeWaitMs)]);
    await delay(settings.writePauseMs);
  }
  await Promise.all(puts);
}

async function put(client: Client, key: string): Promise<void> {
  const startMs = Date.now();
  try {
    await client.keys.set(key, key);
    report({ type: "acknowledged", key, startMs, endMs: Date.now() });
  } catch (error) {
    report({ type: "failed call", error: `set: ${String(error)}` });
  }
}

async function watch(client: Client): Promise<never> {
  for (let hasGap = false; ; await delay(PAUSE_MS)) {
    try {
      if (hasGap) await list(client);
      hasGap = false;
      for await (const event of client.watch(settings.keys, { recursive: true, from: seenRevision + 1 })) {
        if (event.type === "gap") {
          hasGap = true;
          report({ type: "gap", error: `${event.from} through ${event.through}` });
          break;
        }
        seenRevision = event.node.modifiedIndex;
        report({ type: "event", key: event.node.key, revision: seenRevision });
      }
      report({ type: "ended watch", error: hasGap ? "a gap" : "the iterator returned" });
    } catch (error) {
      report({ type: "ended watch", error: String(error) });
    }
  }
}

async function list(client: Client): Promise<void> {
  const { node, etcdIndex } = await client.keys.get(settings.keys, { stale: false });
  seenRevision = etcdIndex;
  report({ type: "listed", keys: (node.nodes ?? []).map(({ key }) => key), revision: etcdIndex });
}

/** Holds the lock until the program stops. Returns whether it got that far. */
async function contend(client: Client, contender: number): Promise<boolean> {
  try {
    report({ type: "waiting", contender });
    await using held = await lock(client, settings.lock, { ttl: settings.ttlSeconds });
    report({ type: "acquired", contender });
    const done = AbortSignal.any([held.signal, stopping.signal]);
    if (!done.aborted) await once(done, "abort");
    report({ type: "released", contender });
    held.signal.throwIfAborted();
    return true;
  } catch (error) {
    const isLost = error instanceof ClientError && error.code === "E_LOST";
    report({ type: isLost ? "lost session" : "failed call", error: `lock: ${String(error)}` });
    return false;
  }
}

function report(line: Report): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}
