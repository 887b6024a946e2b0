// Runs one cluster and one set of clients through a sequence of faults on the leader or a follower. By
// default each fault occurs once. `pnpm test:long soak` repeats them and prints the memory use after each one.
// Two clusters run concurrently: one at feature level 0, and one with additional v3 writes at the highest level.

import { readFile } from "node:fs/promises";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { Cache, Client } from "@kv/client";
import { MAX_FEATURE_LEVEL } from "@kv/server/internal";
import { expect, test } from "vitest";
import { join, leave, startCluster, TestCluster, treeAt } from "../../../../testing/harness/cluster.ts";
import { newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { serverCommand } from "../../../../testing/harness/server-process.ts";
import { SteadyWriters } from "../../../../testing/harness/steady-writers.ts";
import { until } from "../../../../testing/harness/until.ts";
import { HAS_DEADLINE, remainingMs, reportCoverage } from "../../../../testing/support/time-budget.mjs";
import { V3Load } from "../v3-load.ts";

const SOAK_MS = HAS_DEADLINE ? remainingMs() : 0;
/** The time under load before each fault. A short run still reaches every fault. */
const QUIET_MS = Math.min(40_000, SOAK_MS / 25);
const WRITE_EVERY_MS = 25;
const WRITES_BETWEEN = 40;
const V3_WRITERS = 3;
const V3_PAUSE_MS = 100;

interface FaultContext {
  readonly victim: Member;
  readonly others: readonly Member[];
  readonly flags: readonly string[];
  /** Resolves when the cluster has acknowledged more writes. */
  readonly awaitWrites: () => Promise<void>;
  readonly stack: AsyncDisposableStack;
}

/** Each fault resolves with the member that runs in place of the victim afterwards. */
const FAULTS: Readonly<Record<string, (context: FaultContext) => Promise<Member>>> = {
  async killed({ victim, flags, awaitWrites }) {
    await victim.crash();
    await awaitWrites();
    await victim.start(flags);
    return victim;
  },
  async frozen({ victim, awaitWrites }) {
    victim.process.signal("SIGSTOP");
    await awaitWrites();
    victim.process.signal("SIGCONT");
    return victim;
  },
  async restarted({ victim, flags }) {
    await victim.process.kill("SIGTERM");
    await victim.start(flags);
    return victim;
  },
  async replaced({ victim, others, flags, awaitWrites, stack }) {
    await victim[Symbol.asyncDispose]();
    await awaitWrites();
    await leave(others[0] ?? victim, victim);
    const successor = stack.use(await newMember(victim.name, serverCommand(), { timeouts: "production" }));
    await join(others, successor, flags);
    return successor;
  },
  async "killed with all others"({ victim, others, flags }) {
    const all = [victim, ...others];
    await Promise.all(all.map((member) => member.crash()));
    await Promise.all(all.map((member) => member.start(flags)));
    return victim;
  },
};

test.concurrent.for([0, MAX_FEATURE_LEVEL])(
  "at feature level %i, no write is lost or duplicated, and the members and a cache agree after each fault",
  { timeout: SOAK_MS + 300_000 },
  async (level) => {
    const flags = ["--snapshot-count=500", `--feature-level=${level}`];
    await using stack = new AsyncDisposableStack();
    let cluster = stack.use(await startCluster(3, { timeouts: "production", flagsOf: () => flags }));
    const endpoints = cluster.members.map((member) => member.clientUrl);
    const client = stack.use(new Client({ endpoints }));
    const cache = stack.use(await Cache.open(client, "/"));
    const faults = Object.entries(FAULTS);
    let round = 0;
    let keyCount = 0;

    for (; HAS_DEADLINE ? remainingMs() > QUIET_MS : round < faults.length; round++) {
      const [name, inject] = faults[round % faults.length] ?? expect.unreachable();
      const urls = cluster.members.map((member) => member.clientUrl);
      await using v3Load = level === 0 ? null : await V3Load.start(urls, V3_WRITERS, V3_PAUSE_MS);
      const writers = new SteadyWriters(
        [(dir, value) => client.keys.createInOrder(dir, value)],
        WRITE_EVERY_MS,
      );
      const awaitWrites = async (): Promise<void> => {
        await Promise.all([writers.more(WRITES_BETWEEN), v3Load?.more(V3_WRITERS)]);
      };
      const leader = await cluster.leader();
      const victim = round % 2 === 0 ? leader : (cluster.others(leader)[0] ?? leader);
      const what = `level ${level}, round ${round}, ${victim === leader ? "leader" : "follower"} ${name}`;
      try {
        await Promise.all([awaitWrites(), delay(QUIET_MS)]);
        const others = cluster.others(victim);
        cluster = new TestCluster([...others, await inject({ victim, others, flags, awaitWrites, stack })]);
        await awaitWrites();
      } finally {
        await writers.stop();
      }
      await v3Load?.stop();

      keyCount += await expectAgreement(cluster, { client, cache, writers, v3Load }, what);
      await client.keys.delete("/steady", { recursive: true });
      await v3Load?.deleteKeys((await cluster.leader()).clientUrl);
      await client.sync();
      if (!HAS_DEADLINE) continue;
      const megabytes = await Promise.all(cluster.members.map(residentMegabytes));
      const stats = `${keyCount} writes so far, ${writers.failures.length} failed, ${megabytes.join(" ")} MB`;
      process.stderr.write(`${what}: ${stats}\n`);
    }
    reportCoverage(round, `faults during ${keyCount} writes at level ${level}`);
  },
);

interface Clients {
  readonly client: Client;
  readonly cache: Cache;
  readonly writers: SteadyWriters;
  readonly v3Load: V3Load | null;
}

/** Checks that the members and the cache agree, and returns the number of keys. */
async function expectAgreement(
  { members }: TestCluster,
  { client, cache, writers, v3Load }: Clients,
  what: string,
): Promise<number> {
  let v3KeyCount = 0;
  for (const { clientUrl } of members) {
    await until("a quorum read", () => writers.faults(clientUrl));
    expect(await writers.faults(clientUrl), what).toStrictEqual({ lost: [], duplicated: [] });
    v3KeyCount = (await v3Load?.verify(clientUrl)) ?? 0;
  }
  const { node: last } = await client.keys.set("/last", what, { idempotent: true });
  const trees = await Promise.all(members.map((member) => treeAt(member, last.modifiedIndex)));
  for (const tree of trees) expect(tree, what).toStrictEqual(trees[0]);

  await cache.atLeast(last.modifiedIndex);
  const { node } = await client.keys.get("/steady", { quorum: true });
  const files = node.nodes ?? [];
  const cached = files.map(({ key }) => cache.get(key));
  expect(cached, what).toStrictEqual(files.map((file) => file.value));
  expect(cache.files.size, what).toBe(files.length + v3KeyCount + 1);
  return files.length + v3KeyCount;
}

async function residentMegabytes(member: Member): Promise<number> {
  const status = await readFile(`/proc/${member.process.pid}/status`, "utf8");
  return Math.round(Number(/VmRSS:\s*(\d+)/.exec(status)?.[1]) / 1024);
}
