// Measures work whose cost should follow its result, and not the size of the store: pages, lease expiry and imports.

import { execFile } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { keys } from "../../testing/harness/keys.ts";
import { alternate, type Ratio } from "./api-ratios.ts";
import { LightClient } from "../load/light-client.ts";
import { VALUE } from "../load/operations.ts";
import { formatCount } from "../report/rows.ts";
import type { Settings } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";

const KVCTL = join(import.meta.dirname, "../../apps/kvctl/dist/main.js");

const SMALL_DIRECTORY = 5_000;
const PAGE_ROUNDS = 300;

const KEYS_PER_LEASE = 512;
const MASS_TTL_SECONDS = 5;
const LOCK_TTL_SECONDS = 2;

/** Without transactions, a million keys would take minutes. */
const UNBATCHED_KEYS_MAX = 100_000;

/** Times pages of 10 keys in a large and a small directory. A key is added before each page. */
export async function measurePages(count: number, settings: Settings): Promise<readonly Ratio[]> {
  await using server = await startServer("kvd", { ...settings, members: 1, featureLevel: 3 });
  await using client = new LightClient(await server.url(), 1);
  const sizes = [count, SMALL_DIRECTORY] as const;
  for (const size of sizes) await client.setMany(size, (n) => ({ key: `/${size}/${n}`, value: VALUE }));
  const pairs = await alternate(sizes, PAGE_ROUNDS, async (size, round) => {
    const key = `/${size}/${Math.floor((size * round) / PAGE_ROUNDS)}`;
    await client.put(`${key}-new`, VALUE);
    const startMs = performance.now();
    await client.send({ method: "GET", path: `/kv/list/${size}?limit=10&after=${key}` });
    return performance.now() - startMs;
  });
  const among = `of 10 among ${formatCount(count, "key")}`;
  const reference = `Among ${formatCount(SMALL_DIRECTORY, "key")}`;
  return [
    { title: `Page ${among}`, reference, unit: "ms", pairs },
    { title: `First ten pages ${among}`, reference, unit: "ms", pairs: pairs.slice(0, 10) },
  ];
}

/** Times a short lease that is due one second after `count` full leases, and one that expires alone. */
export async function measureExpiry(count: number, settings: Settings): Promise<readonly Ratio[]> {
  await using server = await startServer("kvd", { ...settings, members: 1, featureLevel: 3 });
  const url = await server.url();
  await using client = new LightClient(url, count);
  const grant = async (ttl: number) =>
    (JSON.parse(await client.post("/kv/leases", { ttl })) as { id: string }).id;
  const pairs = await alternate([count, 0], 1, async (leaseCount) => {
    const ids = await Promise.all(Array.from({ length: leaseCount }, () => grant(MASS_TTL_SECONDS)));
    for (const lease of ids) {
      await client.setMany(KEYS_PER_LEASE, (n) => ({ key: `/${lease}/${n}`, value: VALUE, lease }));
      await Promise.all(ids.map((id) => client.post(`/kv/leases/${id}/renew`)));
    }
    if (leaseCount > 0) await delay((MASS_TTL_SECONDS + 1 - LOCK_TTL_SECONDS) * 1_000);
    const startMs = performance.now();
    const lease = await grant(LOCK_TTL_SECONDS);
    await client.setMany(1, () => ({ key: "/lock", value: VALUE, lease }));
    while ((await keys("GET", url, "/lock")).status === 200) await delay(20);
    return performance.now() - startMs;
  });
  const title = `Lease of ${LOCK_TTL_SECONDS} s while ${formatCount(count, "full lease")} expire`;
  return [{ title, reference: "No other leases", unit: "ms", pairs }];
}

/** Times a whole `kvctl import` process at feature levels 3 and 0. */
export async function measureImport(count: number, settings: Settings): Promise<readonly Ratio[]> {
  const unbatched = Math.min(count, UNBATCHED_KEYS_MAX);
  const pairs = await alternate([true, false], 1, async (isBatched) => {
    await using server = await startServer("kvd", {
      ...settings,
      members: 1,
      featureLevel: isBatched ? 3 : undefined,
    });
    const length = isBatched ? count : unbatched;
    const input = Array.from({ length }, (_, n) => `{"key":"/${n}","value":"${VALUE}"}\n`).join("");
    const words = [KVCTL, "--endpoints", await server.url(), "import", "/bench"];
    const startMs = performance.now();
    const running = promisify(execFile)(process.execPath, words);
    running.child.stdin?.end(input);
    await running;
    return (length * 1_000) / (performance.now() - startMs);
  });
  const reference = `${formatCount(unbatched, "key")} at feature level 0`;
  return [{ title: `kvctl import of ${formatCount(count, "key")}`, reference, unit: "keys/s", pairs }];
}
