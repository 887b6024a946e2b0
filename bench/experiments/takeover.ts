// Compares a takeover of etcd's data directory with kvd's restart from the resulting snapshot. The two alternate.
//
//   pnpm bench takeover [--etcd PROGRAM] [--keys 100000] [--bytes 1024] [--versions 1] [--rounds 5] [--heap MIB] [--keep DIR]

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cp, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { initialCluster, IS_PUBLISHED, Member, newMember } from "../../testing/harness/member.ts";
import { median } from "../harness/median.ts";
import { commandOf } from "../harness/programs.ts";
import { formatValue } from "../report/rows.ts";
import { markdown } from "../report/table.ts";

const TXN = { keys: 100, bytes: 1_000_000 };

const { values: options } = parseArgs({
  options: {
    etcd: { type: "string", default: "etcd" },
    keys: { type: "string", default: "100000" },
    bytes: { type: "string", default: "1024" },
    versions: { type: "string", default: "1" },
    rounds: { type: "string", default: "5" },
    heap: { type: "string" },
    keep: { type: "string" },
  },
});
const [keyCount, valueBytes] = [Number(options.keys), Number(options.bytes)];

await using etcd = await newMember("default", commandOf(options.etcd));
await etcd.start([...initialCluster([etcd]), `--quota-backend-bytes=${2 ** 33}`]);
const keysPerTxn = Math.max(1, Math.min(TXN.keys, Math.floor(TXN.bytes / valueBytes)));
for (let version = 0; version < Number(options.versions); version++) {
  for (let first = 0; first < keyCount; first += keysPerTxn) {
    const success = Array.from({ length: Math.min(keysPerTxn, keyCount - first) }, (_, at) => ({
      request_put: {
        key: btoa(`/bench/${first + at}`),
        value: btoa(randomBytes(valueBytes / 2).toString("hex")),
      },
    }));
    await post("txn", { success });
  }
}
await etcd.process.kill("SIGTERM");
if (options.keep !== undefined) await cp(etcd.dataDir, options.keep, { recursive: true });

const { name, clientUrl, peerUrl } = etcd;
await using kvd = new Member({ name, clientUrl, peerUrl, dir: join(etcd.dir, "kvd") });
if (options.heap !== undefined) kvd.env = { NODE_OPTIONS: `--max-old-space-size=${options.heap}` };
const samples: number[][] = [];
for (let round = 0; round < Number(options.rounds); round++) {
  await rm(kvd.dataDir, { recursive: true, force: true });
  await cp(etcd.dataDir, kvd.dataDir, { recursive: true });
  execFileSync("sync", ["--file-system", kvd.dataDir]); // or kvd's first fsync would wait for the copy
  const [takeoverMs, restartMs] = [await measureStart(), await measureStart()];
  samples.push([takeoverMs, restartMs, takeoverMs / restartMs]);
}

const { size } = await stat(join(etcd.dataDir, "member", "snap", "db"));
const medians = [0, 1, 2].map((at) => median(samples.map((sample) => sample[at]!)));
console.log(
  markdown(
    ["Keys", "Database (MB)", "Takeover (ms)", "Restart (ms)", "Ratio"],
    [[keyCount, size / 1e6, ...medians].map(formatValue)],
  ),
);

/** Returns the time until kvd is ready, and checks that it has every key. */
async function measureStart(): Promise<number> {
  const startMs = performance.now();
  await kvd.spawn([...initialCluster([kvd]), "--replace-etcd3"]).logged(IS_PUBLISHED, { timeoutMs: 600_000 });
  const durationMs = performance.now() - startMs;
  const text = await post("range", { key: btoa("/bench/"), range_end: btoa("/bench0"), count_only: true });
  if (!text.includes(`"count":"${keyCount}"`)) throw new Error(`keys are missing: ${text}`);
  await kvd.process.kill("SIGTERM");
  return durationMs;
}

async function post(method: string, body: object): Promise<string> {
  const response = await fetch(`${etcd.clientUrl}/v3/kv/${method}`, {
    method: "POST",
    body: JSON.stringify(body),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} failed: ${text}`);
  return text;
}
