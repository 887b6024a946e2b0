// Sends kill -9 at random moments under a write load, and checks that no acknowledged write is lost and no index
// decreases. KV_CRASH_CYCLES sets the number of kills, and KV_SEED selects other moments and victims.

import process from "node:process";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";
import { WriteLoad } from "../../../../testing/harness/write-load.ts";
import { remainingMs, reportCoverage } from "../../../../testing/support/time-budget.mjs";

const CYCLES = Number(process.env["KV_CRASH_CYCLES"] ?? 30);
const SEED = Number(process.env["KV_SEED"] ?? 0);
const CYCLE_TIMEOUT_MS = 30_000;
const WRITERS = 8;

/** The maximum number of writes between two crashes. */
const WRITES_MAX = 300;
const SNAPSHOT_COUNT = ["--snapshot-count", "200"];

test(
  "a single member killed repeatedly under load loses no acknowledged write",
  { timeout: CYCLES * CYCLE_TIMEOUT_MS },
  async () => {
    const random = randomFrom(SEED);
    const endMs = Date.now() + remainingMs() / 2; // the next test gets the other half
    await using server = await startSingle(SNAPSHOT_COUNT);
    let highest = 0;
    let cycle = 0;

    for (; cycle < CYCLES && Date.now() < endMs; cycle++) {
      const load = new WriteLoad([server.clientUrl], WRITERS);
      await load.more(1 + Math.floor(random() * WRITES_MAX));
      await server.crash();
      await load.stop();
      await server.start([...initialCluster([server]), ...SNAPSHOT_COUNT]);

      expect(await load.differences(server.clientUrl)).toStrictEqual([]);
      highest = await expectIndexBeyond(server, load, highest);
      await keys("DELETE", server.clientUrl, "/load?recursive=true");
    }
    reportCoverage(cycle, "cycles of one member", CYCLES);
  },
);

test(
  "three members killed repeatedly, one at a time, lose no acknowledged write",
  { timeout: CYCLES * CYCLE_TIMEOUT_MS },
  async () => {
    const random = randomFrom(SEED);
    await using cluster = await startCluster(3, { flagsOf: () => SNAPSHOT_COUNT });
    const urls = cluster.members.map((member) => member.clientUrl);
    let highest = 0;
    let cycle = 0;

    for (; cycle < CYCLES && remainingMs() > 0; cycle++) {
      const load = new WriteLoad(urls, WRITERS);
      await load.more(1 + Math.floor(random() * WRITES_MAX));
      const victim = cluster.members[Math.floor(random() * cluster.members.length)];
      if (victim === undefined) throw new Error("no such member");
      await victim.crash();
      await load.more(20);
      await victim.start(SNAPSHOT_COUNT);
      await load.stop();

      for (const member of cluster.members) {
        expect(await load.differences(member.clientUrl), `seen by ${member.name}`).toStrictEqual([]);
      }
      highest = await expectIndexBeyond(victim, load, highest);
      await keys("DELETE", victim.clientUrl, "/load?recursive=true");
    }
    reportCoverage(cycle, "cycles of three members", CYCLES);
  },
);

/** Checks that a new write gets a higher index than all earlier ones, and returns that index. */
async function expectIndexBeyond(member: Member, load: WriteLoad, highest: number): Promise<number> {
  const given = [...load.acknowledged.values()].map((node) => node.modifiedIndex);
  const { modifiedIndex } = await until("a write", () => put(member.clientUrl, "/next", "x"));
  expect(modifiedIndex).toBeGreaterThan(Math.max(highest, ...given));
  expect(new Set(given).size).toBe(given.length);
  return modifiedIndex;
}

/** A seeded generator of numbers in [0, 1) (mulberry32). */
function randomFrom(start: number): () => number {
  let state = start >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
