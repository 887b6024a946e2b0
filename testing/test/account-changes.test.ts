// A member that restarts without a quorum serves local reads from its own WAL. That must not undo an account change.

import { expect, test } from "vitest";
import { newRequest } from "../../packages/server/src/entries/v2/request.ts";
import { listing, scenario } from "./scenario.test.support.ts";
import { repetitions } from "../support/sampled.mjs";

const USER = "/2/users/deleted";
const SEEDS = repetitions(Array.from({ length: 24 }, (_, at) => at + 1));

test.each(SEEDS)("seed %i: a member never admits a user whose deletion it has applied", (seed) =>
  scenario(async ({ a, b, c, run, sleep, until }) => {
    const hosts = [a, b, c];
    const options = listing("new", hosts);
    await run(hosts, options);
    await until(() => hosts.every(({ server }) => server!.featureLevel >= 3));
    await a.server!.do({ ...newRequest("PUT", USER), val: "{}" });
    await sleep(2_000 + 37 * seed);
    const host = hosts[seed % 3];
    const [hangs, isSettled] = [seed % 4 === 0, seed % 4 === 1];

    if (hangs) host.disk.hang(3_000);
    await host.server!.do(newRequest("DELETE", USER));
    if (isSettled) await sleep(2_000);
    for (const one of hosts) one.kill();
    if (seed % 8 >= 4) host.disk.losePower();
    host.start(options);
    await sleep(20_000);

    const { readiness } = host.server!;
    const isServing = (await readiness.wait("state", AbortSignal.abort())) === null;
    expect(isServing ? host.server!.peek(USER) : null).toBeNull();
    if (isSettled) expect(isServing).toBe(true);
    await run(hosts, options);
    expect(host.server!.peek(USER)).toBeNull();
  }, seed),
);
