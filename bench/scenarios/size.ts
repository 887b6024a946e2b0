// Compares kvd with etcd 3 at the size of a real cluster's data. Lower is better in every row.
//
//   pnpm bench size [--etcd3 COMMAND] [--megabytes 500] [--deleted 100000]

import { randomBytes, randomInt } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { initialCluster, newMember, type Member } from "../../testing/harness/member.ts";
import { serverCommand } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";
import { preciseCpuSeconds, residentBytes } from "../harness/cpu-time.ts";
import { GrpcClient, putCall } from "../load/grpc-client.ts";
import { commandOf, detectPrograms } from "../harness/programs.ts";
import { formatValue } from "../report/rows.ts";
import { comparedCell, markdown } from "../report/table.ts";

const MEAN_VALUE_BYTES = 3_000;
const WRITERS = 32;
const SLOW_PUTS = { count: 200, pauseMs: 20 };
const PATIENT = { timeoutMs: 600_000, maxIntervalMs: 40 };
const NOISE = randomBytes(4 * 1024 * 1024);
const LAST_KEY = "/last";

const { values: options } = parseArgs({
  options: {
    etcd3: { type: "string", default: "etcd" },
    megabytes: { type: "string", default: "500" },
    deleted: { type: "string", default: "100000" },
  },
});
const [megabytes, deletedCount] = [Number(options.megabytes), Number(options.deleted)];
if (![megabytes, deletedCount].every((count) => Number.isSafeInteger(count) && count > 0))
  throw new Error("--megabytes and --deleted must be positive integers");

const KVD = { command: serverCommand(), flags: ["--feature-level=3"] };
const ETCD = {
  command: commandOf(options.etcd3),
  flags: [`--quota-backend-bytes=${2 ** 36}`, "--snapshot-count=10000", "--log-level=error"],
};
type Side = typeof KVD;
type Rows = Map<string, number>;

const labels = await detectPrograms(["etcd3"], { etcd: "", etcd3: options.etcd3, consul: "", floor: false });
const own = await measure(KVD);
const peer = labels.etcd3 === undefined ? null : await measure(ETCD);
const lines = [...own].map(([title, value]) => [
  title,
  formatValue(value),
  peer === null ? "" : comparedCell(value, peer.get(title)!),
]);
console.log(markdown([`${megabytes} MB of random values`, "kvd", labels.etcd3 ?? ""], lines));

async function measure(side: Side): Promise<Rows> {
  const rows: Rows = new Map();
  {
    await using member = await newMember("first", side.command);
    await start(member, [...side.flags, ...initialCluster([member])]);
    await measureWrites(member, side, rows);
    await measureRecovery(member, side, rows);
  }
  await using member = await newMember("first", side.command);
  await start(member, [...side.flags, ...initialCluster([member])]);
  await measureDeletes(member, rows);
  return rows;
}

/** Loads the keys, and then rewrites half as many. That includes kvd's snapshots and a compaction of etcd. */
async function measureWrites(member: Member, side: Side, rows: Rows): Promise<void> {
  const keyCount = Math.ceil((megabytes * 1e6) / MEAN_VALUE_BYTES);
  const putCount = Math.max(20_000, Math.ceil(keyCount / 2));
  const put = (client: GrpcClient, at: number = randomInt(keyCount)): Promise<number> =>
    client.send(
      putCall(`/registry/secrets/object-${scrambled(at)}`, randomValue(1_000 + ((at * 2_473) % 4_001))),
    );
  await repeat(member, keyCount, put);
  await settle(member);

  const pids = [member.process.pid];
  const [cpuBefore, snapshotsBefore] = [preciseCpuSeconds(pids), snapshotSizes(member).length];
  await repeat(member, putCount, (client) => put(client));
  const beforeUpkeep = diskBytes(member);
  await settle(member);
  const cpuSeconds = preciseCpuSeconds(pids) - cpuBefore;
  const snapshots = snapshotSizes(member).slice(snapshotsBefore);
  const upkeepBytes = side === KVD ? snapshots.reduce((a, b) => a + b, 0) : diskBytes(member) - beforeUpkeep;

  // Concurrent puts would share pages of the WAL and the database.
  const beforeSlow = diskBytes(member);
  await using client = new GrpcClient(member.clientUrl);
  for (let at = 0; at < SLOW_PUTS.count; at++) await Promise.all([put(client), delay(SLOW_PUTS.pauseMs)]);
  const slowBytes = (diskBytes(member) - beforeSlow) / SLOW_PUTS.count;

  const folder = join(member.dataDir, "member/snap");
  const files = readdirSync(folder).filter((name) => name.endsWith(side === KVD ? ".snap" : "db"));
  rows.set("Snapshot or database, MB", statSync(join(folder, files.toSorted().at(-1)!)).size / 1e6);
  rows.set("Disk writes per put, KB", (slowBytes + upkeepBytes / putCount) / 1e3);
  rows.set("CPU time per put, µs", (cpuSeconds * 1e6) / putCount);
  rows.set("Resident memory, MB", residentBytes(pids) / 1e6);
}

async function measureRecovery(member: Member, side: Side, rows: Rows): Promise<void> {
  await post(member, "kv/put", { key: btoa(LAST_KEY) });
  await member.crash();
  rows.set("Restart, s", await secondsOf(() => start(member, side.flags)));

  await using joiner = await newMember("second", side.command);
  await until(
    "a new member",
    () => post(member, "cluster/member/add", { peerURLs: [joiner.peerUrl], isLearner: true }),
    PATIENT,
  );
  const hasAll = async (): Promise<true | null> =>
    "kvs" in (await post(joiner, "kv/range", { key: btoa(LAST_KEY), serializable: true })) || null;
  const joinSeconds = await secondsOf(() => {
    joiner.spawn([...side.flags, ...initialCluster([member, joiner]), "--initial-cluster-state=existing"]);
    return until("the new member's data", hasAll, PATIENT);
  });
  rows.set("Adding a member, s", joinSeconds);
  rows.set("Peak memory of the new member, MB", (procField(joiner, "status", "VmHWM") * 1_024) / 1e6);
}

/** The prefix is not a directory, which kvd would remove in one step. */
async function measureDeletes(member: Member, rows: Rows): Promise<void> {
  await post(member, "lease/grant", { ID: 1, TTL: 3_600 });
  for (const [title, lease, path, body] of [
    ["prefix", 0, "kv/deleterange", { key: btoa("/jobs/job-"), range_end: btoa("/jobs/job.") }],
    ["lease", 1, "lease/revoke", { ID: 1 }],
  ] as const) {
    await repeat(member, deletedCount, (client, at) =>
      client.send(putCall(`/jobs/job-${scrambled(at)}`, randomValue(200), lease)),
    );
    await settle(member);
    const keys = deletedCount.toLocaleString("en-US");
    rows.set(`Deleting ${keys} keys by ${title}, s`, await secondsOf(() => post(member, path, body)));
  }
}

function start(member: Member, flags: readonly string[]): Promise<unknown> {
  member.spawn(flags);
  return until("a read", () => post(member, "kv/range", { key: btoa(LAST_KEY) }), PATIENT);
}

/** Compacts etcd's history, and waits for kvd's snapshot. */
async function settle(member: Member): Promise<void> {
  const { header } = await post(member, "kv/range", { key: btoa(LAST_KEY) });
  await post(member, "kv/compaction", { revision: header.revision, physical: true });
  const isSaved = (): boolean =>
    member.process.log.split("start to snapshot").length - 1 <= snapshotSizes(member).length;
  await until("the snapshot", () => isSaved() || null, PATIENT);
}

async function repeat(
  { clientUrl }: Member,
  count: number,
  send: (client: GrpcClient, at: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const write = async (): Promise<void> => {
    await using client = new GrpcClient(clientUrl);
    while (next < count) await send(client, next++);
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
}

async function post(
  { clientUrl }: Member,
  path: string,
  body: object,
): Promise<{ header: { revision: string } }> {
  const response = await fetch(`${clientUrl}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${path} failed: ${text}`);
  return JSON.parse(text) as { header: { revision: string } };
}

async function secondsOf(run: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await run();
  return (performance.now() - startMs) / 1_000;
}

function snapshotSizes({ process: { log } }: Member): number[] {
  return Array.from(log.matchAll(/saved snapshot .*sizeBytes=(\d+)/g), ([, size]) => Number(size));
}

function diskBytes(member: Member): number {
  return procField(member, "io", "write_bytes");
}

function procField({ process: { pid } }: Member, file: string, name: string): number {
  return Number(
    new RegExp(`^${name}:\\s*(\\d+)`, "m").exec(readFileSync(`/proc/${pid}/${file}`, "latin1"))?.[1],
  );
}

/** Returns a name whose order is unrelated to the order of the writes. */
function scrambled(at: number): string {
  return (Math.imul(at + 1, 0x9e_37_79_b1) >>> 0).toString(16).padStart(8, "0");
}

function randomValue(sizeBytes: number): Buffer {
  const offset = randomInt(NOISE.length - sizeBytes);
  return NOISE.subarray(offset, offset + sizeBytes);
}
