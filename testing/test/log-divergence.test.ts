// A member returns with the data of a previous cluster on the same addresses, while some of its peers are slow.

import { expect, test } from "vitest";
import { listing, scenario, type Scenario } from "./scenario.test.support.ts";
import { repetitions } from "../support/sampled.mjs";

const SEEDS = repetitions([1, 2, 3, 4, 5, 6]);

/** Leaves `a` stopped, with a longer raft log than that of the new cluster of `b` and `c`. */
async function replaceCluster({ a, b, c, run, sleep }: Scenario) {
  const options = listing("new", [a, b, c]);
  await run([a, b, c], options);
  for (let i = 0; i < 10; i++) await a.write("old");
  a.kill();
  b.wipe();
  c.wipe();
  await run([b, c], options);
  await b.write("new");
  await b.write("new"); // stores the commit index of the previous write
  await sleep(1_000);
  const [leader, follower] = b.server!.leader === b.server!.id ? [b, c] : [c, b];
  return { options, leader, follower };
}

test.each(SEEDS)("the stale member exits, and its peers do not, if the leader stalls (seed %i)", (seed) =>
  scenario(async (hosts) => {
    const { a, b, c, sleep, until } = hosts;
    const { options, leader } = await replaceCluster(hosts);

    leader.listener!.process.pause(5_000);
    a.start(options);
    await sleep(15_000);

    expect([b.error, c.error]).toStrictEqual([null, null]);
    expect(a.error).not.toBeNull();
    await b.write("later");
    await until(() => c.read() === "later");
  }, seed),
);

test("the stale member exits once it can query the leader, however late that is", () =>
  scenario(async (hosts) => {
    const { a, b, c, sleep, until, blockDials } = hosts;
    const { options, leader } = await replaceCluster(hosts);

    blockDials(a, leader, 40_000);
    a.start(options);
    await sleep(30_000);
    expect(a.hasLogged("peer-log-differs")).toBe(true);

    await until(() => a.error !== null);
    expect(a.error).toMatchObject({ fields: { code: "log-divergence" } });
    expect([b.error, c.error]).toStrictEqual([null, null]);
  }));

test.each(SEEDS)("two restarted members that differ wait for the third to decide (seed %i)", (seed) =>
  scenario(async (hosts) => {
    const { a, b, c, run, sleep, until } = hosts;
    const { options } = await replaceCluster(hosts);
    b.kill();
    c.kill();

    a.start(options);
    await sleep(20_000); // until its first check has ended without a response
    b.start(options);
    await sleep(20_000);
    expect([a.server?.leader, b.server?.leader]).toStrictEqual(["0", "0"]);
    expect(b.hasLogged("peer-log-differs")).toBe(true);

    await run([b, c], options);
    await until(() => a.error !== null);
    expect([b.read(), c.read()]).toStrictEqual(["new", "new"]);
  }, seed),
);

test("a restarted member counts the vote of a peer that it cannot query", () =>
  scenario(async ({ a, b, c, run, sleep, until, blockDials }) => {
    const options = listing("new", [a, b, c]);
    await run([a, b, c], options);
    b.kill();
    await sleep(5_000);
    await a.write("kept"); // b lacks this entry, so only a can be elected
    a.kill();
    c.kill();

    blockDials(a, b, 120_000);
    a.start(options);
    b.start(options);

    await until(() => b.read() === "kept");
  }));

const SHORT_LOG = { snapshotCount: 10, snapshotCatchUpEntries: 5 };

test.each(
  SEEDS.slice(0, 3).flatMap((seed) =>
    ["off", "paused", "upgraded", "without a log ID"].map((state) => [state, seed] as const),
  ),
)("a stale member that was %s exits although the logs have no index in common (seed %i)", (state, seed) =>
  scenario(async ({ a, b, c, run, sleep, until }) => {
    const options = { ...listing("new", [a, b, c]), ...SHORT_LOG };
    await run([a, b, c], options);
    for (let i = 0; i < 200; i++) await a.write("old");
    await sleep(2_000);
    if (state === "upgraded") {
      for (const host of [a, b, c]) await host.killAndRemove("member/log-id");
      await run([a, b, c], options);
      await sleep(3_000);
    }
    const { server: previous, listener } = a;
    if (state === "paused") listener!.process.pause(20_000);
    else if (state === "without a log ID") await a.killAndRemove("member/log-id");
    else a.kill();
    const resumed = sleep(19_990);
    b.wipe();
    c.wipe();
    await run([b, c], options);
    await b.write("new");
    await resumed;

    (b.server!.leader === b.server!.id ? b : c).listener!.process.pause(5_000);
    if (state !== "paused") a.start(options);
    await until(() => a.error !== null);

    expect(a.error).toMatchObject({ fields: { code: "log-divergence" } });
    expect([previous!.peek("/1/key"), b.read(), c.read()]).toEqual(["old", "new", "new"]);
    await until(() => b.isVoter && c.isVoter);
  }, seed),
);

test("members that lack the log ID adopt that of a peer that was down, instead of drawing another", () =>
  scenario(async ({ a, b, c, run, sleep }) => {
    const options = { ...listing("new", [a, b, c]), ...SHORT_LOG };
    await run([a, b, c], options);
    await sleep(15_000);
    for (const down of [a, b, c]) {
      const others = [a, b, c].filter((host) => host !== down);
      down.kill();
      for (const host of others) await host.killAndRemove("member/log-id");
      await run(others, options);
      await sleep(5_000);
      await run([a, b, c], options);
      await sleep(3_000);
    }
    expect([a.error, b.error, c.error]).toEqual([null, null, null]);
  }));

test.each(["new", "auto"] as const)(
  "a cluster that is bootstrapped again with %s has another log ID",
  (state) =>
    scenario(async ({ a, b, c, run }) => {
      const logIds = new Set();
      for (let round = 0; round < 2; round++) {
        for (const host of [a, b, c]) host.wipe();
        await run([a, b, c], listing(state, [a, b, c]));
        for (const { server } of [a, b, c]) logIds.add(server!.logId);
      }

      expect([logIds.size, logIds.has(null)]).toStrictEqual([2, false]);
    }),
);

test.each([0, 3] as const)(
  "the members that a forced recovery has dropped stop, despite its new log ID (level %i)",
  (featureLevel) =>
    scenario(async ({ a, b, c, run, sleep, until }) => {
      const options = { ...listing("new", [a, b, c]), ...SHORT_LOG, featureLevel };
      await run([a, b, c], options);
      await sleep(15_000);
      const logIds = new Set([a.server!.logId]);
      for (const host of [a, b, c]) host.kill();
      // The flag is left in place for a second start.
      for (let round = 0; round < 2; round++) {
        a.kill();
        await run([a], { ...options, forceNewCluster: true });
        logIds.add(a.server!.logId);
      }
      expect(logIds.size).toBe(featureLevel === 0 ? 2 : 3);

      for (const host of [b, c]) host.start(options);
      await until(() => b.server !== null && c.server !== null);
      expect(await Promise.all([b.server!.stopped, c.server!.stopped])).toStrictEqual(["removed", "removed"]);
    }),
);

test.each(SEEDS)("a lagging member follows one that has just installed a snapshot (seed %i)", (seed) =>
  scenario(async ({ a, b, c, run, sleep, until }) => {
    const options = { ...listing("new", [a, b, c]), snapshotCount: 10, snapshotCatchUpEntries: 0 };
    await run([a, b, c], options);
    await sleep(15_000);
    const leader = [a, b, c].find(({ server }) => server!.leader === server!.id)!;
    const [lagging, receiver] = [a, b, c].filter((host) => host !== leader);
    await receiver.killAndRemove("member/log-id");
    for (let i = 0; i < 50; i++) await leader.write("old");
    await sleep(1_000);

    // The receiver commits these writes, and its next snapshot discards them. The leader fails before it is ready.
    lagging.kill();
    const writes = Array.from({ length: 30 }, () => leader.write("new"));
    receiver.start(options);
    await Promise.all(writes);
    await until(() => receiver.read() === "new");
    leader.kill();
    await sleep(2_000);

    await run([lagging, receiver], options);
    expect([lagging.read(), receiver.read()]).toStrictEqual(["new", "new"]);
  }, seed),
);
