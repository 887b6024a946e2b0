// One cluster and the same clients through trouble of every kind, one after the other. Each kind comes once here, to a leader or
// a follower; with KV_SOAK_MINUTES they come again and again, and a line for each shows whether memory grows.

import { readFile } from "node:fs/promises";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { Cache, Client } from "@kv/client";
import { expect, test } from "vitest";
import { join, leave, startCluster, TestCluster, treeAt } from "./harness/cluster.ts";
import { newMember } from "./harness/member.ts";
import type { Member } from "./harness/member.ts";
import { SteadyWriters } from "./harness/steady-writers.ts";
import { until } from "./harness/until.ts";

const SOAK_MS = Number(process.env["KV_SOAK_MINUTES"] ?? 0) * 60_000;
const QUIET_MS = SOAK_MS === 0 ? 0 : 40_000;
const WRITE_EVERY_MS = 25;
const WRITES_BETWEEN = 40;
const FLAGS = ["--snapshot-count", "500"];

interface Scene {
  readonly victim: Member;
  readonly others: readonly Member[];
  /** Resolves when the cluster has taken some more writes. */
  readonly goesOn: () => Promise<void>;
  readonly stack: AsyncDisposableStack;
}

/** Each resolves with who runs in the victim's place afterwards. */
const TROUBLES: Readonly<Record<string, (scene: Scene) => Promise<Member>>> = {
  async killed({ victim, goesOn }) {
    await victim.crash();
    await goesOn();
    await victim.start(FLAGS);
    return victim;
  },
  async frozen({ victim, goesOn }) {
    victim.process.signal("SIGSTOP");
    await goesOn();
    victim.process.signal("SIGCONT");
    return victim;
  },
  async restarted({ victim }) {
    await victim.process.kill("SIGTERM");
    await victim.start(FLAGS);
    return victim;
  },
  async replaced({ victim, others, goesOn, stack }) {
    await victim[Symbol.asyncDispose]();
    await goesOn();
    await leave(others[0] ?? victim, victim);
    const successor = stack.use(await newMember(victim.name));
    await join(others, successor, FLAGS);
    return successor;
  },
  async "killed with all others"({ victim, others }) {
    const all = [victim, ...others];
    await Promise.all(all.map((member) => member.crash()));
    await Promise.all(all.map((member) => member.start(FLAGS)));
    return victim;
  },
};

test(
  "no write is lost or doubled, and members and a cache agree, whatever happens to one member after the other",
  { timeout: SOAK_MS + 300_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    let cluster = stack.use(await startCluster(3, { flagsOf: () => FLAGS }));
    const endpoints = cluster.members.map((member) => member.clientUrl);
    const client = stack.use(new Client({ endpoints }));
    const cache = stack.use(await Cache.open(client, "/"));
    const troubles = Object.entries(TROUBLES);
    const end = performance.now() + SOAK_MS;
    let keyCount = 0;

    for (let turn = 0; turn < troubles.length || performance.now() < end; turn++) {
      const [name, trouble] = troubles[turn % troubles.length] ?? expect.unreachable();
      const writers = new SteadyWriters(
        [(dir, value) => client.keys.createInOrder(dir, value)],
        WRITE_EVERY_MS,
      );
      const goesOn = (): Promise<void> => writers.more(WRITES_BETWEEN);
      const leader = await cluster.leader();
      const victim = turn % 2 === 0 ? leader : (cluster.others(leader)[0] ?? leader);
      const what = `turn ${turn}, ${victim === leader ? "leader" : "follower"} ${name}`;
      try {
        await Promise.all([goesOn(), delay(QUIET_MS)]);
        const others = cluster.others(victim);
        cluster = new TestCluster([...others, await trouble({ victim, others, goesOn, stack })]);
        await goesOn();
      } finally {
        await writers.stop();
      }

      keyCount += await expectAgreement(cluster, { client, cache, writers }, what);
      await client.keys.delete("/steady", { recursive: true });
      await client.sync();
      if (SOAK_MS === 0) continue;
      const megabytes = await Promise.all(cluster.members.map(residentMegabytes));
      const figures = `${keyCount} writes so far, ${writers.failures.length} failed, ${megabytes.join(" ")} MB`;
      process.stderr.write(`${what}: ${figures}\n`);
    }
  },
);

/** @returns how many files there are. */
async function expectAgreement(
  { members }: TestCluster,
  { client, cache, writers }: { client: Client; cache: Cache; writers: SteadyWriters },
  what: string,
): Promise<number> {
  for (const { clientUrl } of members) {
    await until("a quorum read", () => writers.faults(clientUrl));
    expect(await writers.faults(clientUrl), what).toStrictEqual({ lost: [], doubled: [] });
  }
  const { node: last } = await client.keys.set("/last", what, { idempotent: true });
  const trees = await Promise.all(members.map((member) => treeAt(member, last.modifiedIndex)));
  for (const tree of trees) expect(tree, what).toStrictEqual(trees[0]);

  await cache.atLeast(last.modifiedIndex);
  const { node } = await client.keys.get("/steady", { quorum: true });
  const files = node.nodes ?? [];
  const cached = files.map(({ key }) => cache.get(key));
  expect(cached, what).toStrictEqual(files.map((file) => file.value));
  expect(cache.files.size, what).toBe(files.length + 1);
  return files.length;
}

async function residentMegabytes(member: Member): Promise<number> {
  const status = await readFile(`/proc/${member.process.pid}/status`, "utf8");
  return Math.round(Number(/VmRSS:\s*(\d+)/.exec(status)?.[1]) / 1024);
}
