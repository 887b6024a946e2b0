// A workload for npm's etcd3. ../workload.ts describes the output.

import { readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { Etcd3, EtcdLockFailedError, EtcdPermissionDeniedError } from "etcd3";
import { z } from "zod";
import { allowIpServerNames } from "../../../../../../testing/harness/grpc-js-tls.ts";

const TTL_SECONDS = 30;
const PAUSE_MS = 100;
const COUNTER_KEY = "/app/counter";

const settings = z
  .object({ endpoints: z.array(z.string()), ca: z.string(), cert: z.string(), key: z.string() })
  .parse(JSON.parse(process.argv[2] ?? ""));

allowIpServerNames();

const client = new Etcd3({
  hosts: settings.endpoints,
  credentials: {
    rootCertificate: readFileSync(settings.ca),
    certChain: readFileSync(settings.cert),
    privateKey: readFileSync(settings.key),
  },
  grpcOptions: { "grpc.enable_http_proxy": 0 },
});

await Promise.all([
  repeat(useKeys),
  repeat(putOutside),
  repeat(count),
  watch(),
  renew(),
  repeat(expire),
  ...["a", "b", "c"].map((name) => repeat(() => lock(name))),
]);

function report(kind: string, result: string | number | null): void {
  process.stdout.write(`${kind} ${result}\n`);
}

function logError(error: unknown): void {
  process.stderr.write(`${String(error)}\n`);
}

async function repeat(run: (round: number) => Promise<void>): Promise<never> {
  for (let round = 0; ; round++) {
    await run(round).catch(logError);
    await delay(PAUSE_MS);
  }
}

async function retry<T>(run: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      logError(error);
      await delay(PAUSE_MS);
    }
  }
}

async function useKeys(round: number): Promise<void> {
  const prefix = `/app/keys/${round}/`;
  for (const name of ["b", "a"]) await client.put(prefix + name).value(name);
  const values = Object.values(await client.getAll().prefix(prefix).strings());
  await client.delete().prefix(prefix);
  report("keys", `${values.join(",")} ${await client.getAll().prefix(prefix).count()}`);
}

async function putOutside(): Promise<void> {
  try {
    await client.put("/other").value("x");
    report("outside", "allowed");
  } catch (error) {
    if (!(error instanceof EtcdPermissionDeniedError)) throw error;
    report("outside", "denied");
  }
}

/** Compares the key's version, so a retry cannot write a value twice. */
async function count(round: number): Promise<void> {
  const put = client.put(COUNTER_KEY).value(round + 1);
  await retry(() => client.if(COUNTER_KEY, "Version", "==", round).then(put).commit());
  report("counted", await retry(() => client.get(COUNTER_KEY).string()));
}

/** Uses a single watcher, which the library has to resume on other members. */
async function watch(): Promise<void> {
  const start = await retry(async () => {
    const [counter] = (await client.get(COUNTER_KEY).exec()).kvs;
    if (counter === undefined) throw new Error("the counter does not exist yet");
    return counter.create_revision;
  });
  const watcher = client.watch().key(COUNTER_KEY).startRevision(start).watcher();
  watcher.on("put", ({ value }) => report("watched", String(value))).on("disconnected", logError);
}

async function renew(): Promise<void> {
  const lease = await retry(async () => {
    const requested = client.lease(TTL_SECONDS);
    await requested.grant();
    return requested;
  });
  // The library renews a lease after a third of its TTL, and whenever it has reconnected.
  lease.on("keepaliveSucceeded", ({ TTL }) => report("renewed", TTL));
  lease.on("lost", (error) => report("renewed", error.message));
}

async function expire(round: number): Promise<void> {
  const key = `/app/expiring/${round}`;
  const lease = client.lease(2, { autoKeepAlive: false });
  await lease.put(key).value("x");
  while (await client.get(key).exists()) await delay(PAUSE_MS);
  report("expired", (await client.leaseClient.leaseTimeToLive({ ID: await lease.grant() })).TTL);
}

async function lock(name: string): Promise<void> {
  const attempt = client.lock("/locks/job").ttl(TTL_SECONDS);
  try {
    await attempt.acquire();
    report("lock", `${name} enters`);
    await delay(PAUSE_MS);
    report("lock", `${name} leaves`);
  } catch (error) {
    if (!(error instanceof EtcdLockFailedError)) throw error;
  } finally {
    await retry(() => attempt.release());
  }
}
