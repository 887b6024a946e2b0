// Measures a large key set: memory, latency spikes during snapshots, and startup time from a snapshot and
// from the WAL.
//
//   pnpm bench million [--keys 1000000] [--seconds 20] [--etcd COMMAND]

import { fork } from "node:child_process";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { startCluster } from "../../../testing/harness/cluster.ts";
import { put } from "../../../testing/harness/keys.ts";
import type { Member } from "../../../testing/harness/member.ts";
import { serverCommand } from "../../../testing/harness/server-process.ts";
import type { Command } from "../../../testing/harness/server-process.ts";
import { until } from "../../../testing/harness/until.ts";
import { cpuSeconds, residentBytes } from "../../harness/cpu-time.ts";
import { LightClient } from "../../load/light-client.ts";
import { lengthenLog } from "./long-log.ts";
import { keyOf } from "../../scenarios/memory.ts";
import { commandOf, DEFAULT_ETCD } from "../../harness/programs.ts";

const { values: options } = parseArgs({
  options: {
    keys: { type: "string", default: "1000000" },
    seconds: { type: "string", default: "20" },
    etcd: { type: "string", default: DEFAULT_ETCD },
  },
});
const keyCount = Number(options.keys);
const seconds = Number(options.seconds);

/** Makes both snapshot every 40,000 entries. kvd multiplies the flag by up to ten if the state is large. */
const SNAPSHOTS = { etcd: "--snapshot-count=40000", kvd: "--snapshot-count=4000" };
const VALUE = "v".repeat(64);
const WRITERS = 64;
/** The background write rate while probing. It leaves CPU headroom for the probes. */
const WRITES_PER_SECOND = 2_500;
const START_TIMEOUT_MS = 120_000;

for (const [program, command] of [
  ["etcd", commandOf(options.etcd)],
  ["kvd", serverCommand()],
] as const) {
  const stats = await measure(command, SNAPSHOTS[program]);
  console.log(JSON.stringify({ program, keyCount, ...stats }));
}
console.log(JSON.stringify({ program: "kvd", keyCount, ...(await measureLog()) }));

async function measure(command: Command, snapshots: string): Promise<Record<string, number>> {
  await using cluster = await startCluster(1, { command, flagsOf: () => [snapshots] });
  const [member] = cluster.members;
  if (member === undefined) throw new Error("no member was started");
  const url = member.clientUrl;
  const emptyBytes = residentBytes([member.process.pid]);
  let next = 0;
  await using client = new LightClient(url, WRITERS);
  await writeWhile(client, () => (next < keyCount ? next++ : null));
  const bytesPerKey = Math.round((residentBytes([member.process.pid]) - emptyBytes) / keyCount);

  const probes = [probe("GET", url), probe("PUT", url), probe("SYNC", `${member.dataDir}.probe`)];
  const endMs = performance.now() + seconds * 1_000;
  const anyKey = (): number | null =>
    performance.now() < endMs ? Math.floor(Math.random() * keyCount) : null;
  await writeWhile(client, anyKey, (1_000 * WRITERS) / WRITES_PER_SECOND);
  const [longestGetMs = 0, longestPutMs = 0, longestSyncMs = 0] = await Promise.all(
    probes.map((stop) => stop()),
  );

  const restart = await restarted(member, snapshots);
  return {
    bytesPerKey,
    longestGetMs,
    longestPutMs,
    longestSyncMs,
    restartMs: restart.ms,
    restartCpuMs: restart.cpuMs,
  };
}

/** Measures startup when all keys are in the WAL. */
async function measureLog(): Promise<Record<string, number>> {
  await using cluster = await startCluster(1);
  const [member] = cluster.members;
  if (member === undefined) throw new Error("no member was started");
  await member.process.kill("SIGTERM");
  await lengthenLog(member.dataDir, keyCount, (n) => ({ key: keyOf(n), value: VALUE }));
  const { ms, cpuMs } = await restarted(member, SNAPSHOTS.kvd);
  return { logRestartMs: ms, logRestartCpuMs: cpuMs };
}

/** Measures wall and CPU time from process start to the first write. */
async function restarted(
  member: Member,
  snapshots: string,
): Promise<{ readonly ms: number; readonly cpuMs: number }> {
  await member.process.kill("SIGTERM");
  const startMs = performance.now();
  member.spawn([snapshots]);
  await until("a write after the restart", () => put(member.clientUrl, "/restarted", "1"), {
    timeoutMs: START_TIMEOUT_MS,
  });
  const ms = Math.round(performance.now() - startMs);
  return { ms, cpuMs: Math.round(cpuSeconds([member.process.pid]) * 1_000) };
}

/**
 * Writes the keys that `next` returns until it returns null. Each writer starts at most one write per
 * `intervalMs`.
 */
async function writeWhile(client: LightClient, next: () => number | null, intervalMs = 0): Promise<void> {
  const writer = async (): Promise<void> => {
    for (let key = next(); key !== null; key = next()) {
      const startMs = performance.now();
      await client.put(keyOf(key), VALUE);
      const restMs = startMs + intervalMs - performance.now();
      if (restMs > 0) await delay(restMs);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

/** Starts probe.ts in a child process. The returned function stops it and resolves to its maximum latency. */
function probe(kind: string, target: string): () => Promise<number> {
  const child = fork(join(import.meta.dirname, "probe.ts"), [kind, target]);
  return () =>
    new Promise((resolve, reject) => {
      child.once("message", (longestMs) => resolve(Number(longestMs)));
      child.once("error", reject);
      child.send("stop");
    });
}
