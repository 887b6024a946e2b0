// What an operator's checks report while one member's disk hangs, and that member still serves.

import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { kvctl, runKvctl } from "../../../../testing/harness/kvctl.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { delayFsyncs } from "../../../../testing/harness/slow-disk.ts";

async function get({ clientUrl }: Member, path: string): Promise<string> {
  const response = await fetch(`${clientUrl}${path}`);
  return `${response.status} ${await response.text()}`;
}

function savedOn(output: string, { name }: Member): number {
  return Number(new RegExp(`^Saved on ${name}: term \\d+, index (\\d+)$`, "m").exec(output)?.[1]);
}

async function statusOf(via: Member) {
  const { code, output } = await runKvctl([via], "-o", "json", "cluster", "status");
  const { members } = JSON.parse(output) as {
    members: { name: string; health: string; featureLevel: number; saved: { index: number } | null }[];
  };
  const faults = members.filter(({ health }) => health !== "healthy");
  return { code, members, faults: Object.fromEntries(faults.map(({ name, health }) => [name, health])) };
}

test.each(["leader", "follower"])("the checks before a restart fail if the %s's disk hangs", async (role) => {
  await using cluster = await startCluster(3, { flagsOf: () => ["--initial-feature-level=3"] });
  const leader = await cluster.leader();
  const sick = role === "leader" ? leader : cluster.others(leader)[0]!;
  const [healthy, other] = cluster.others(sick) as [Member, Member];
  await expect
    .poll(() => statusOf(sick))
    .toMatchObject({ code: 0, members: cluster.members.map(() => ({ featureLevel: 4 })) });

  await using hang = await delayFsyncs(sick.process, 600_000);
  await expect.poll(() => get(sick, "/readyz")).toMatch(/^503 .*\[-\]disk failed/s);

  await put(sick.clientUrl, "/served", "1");
  expect(await get(sick, "/health")).toMatch(/^200/);
  expect(await get(sick, "/livez")).toMatch(/^200/);
  expect(await get(healthy, "/readyz")).toMatch(/^200/);
  for (const via of [sick, healthy]) {
    const { code, faults } = await statusOf(via);
    expect({ code, faults }).toEqual({ code: 5, faults: { [sick.name]: "disk stalled" } });
  }
  expect((await runKvctl([healthy], "cluster-health")).output).not.toContain("unhealthy");

  if (role === "follower") {
    await hang[Symbol.asyncDispose]();
    await expect.poll(() => statusOf(healthy)).toMatchObject({ code: 0 });
    expect(await get(sick, "/readyz")).toMatch(/^200/);
    return;
  }
  // After a quorum loss, the survivor with the hung disk has applied as much as the other, but saved less.
  await other.crash();
  await expect
    .poll(async () => {
      const { output } = await runKvctl([healthy], "cluster", "status");
      return savedOn(output, healthy) - savedOn(output, sick);
    })
    .toBeGreaterThan(0);
});

test("a hung leader with a larger heap than its followers hands over when its snapshot delays writes", async () => {
  await using cluster = await startCluster(3, { flagsOf: () => ["--initial-feature-level=3"] });
  const [sick, ...others] = cluster.members as [Member, Member, Member];
  for (const member of others) {
    await member.process.kill("SIGTERM");
    member.env = { NODE_OPTIONS: "--max-old-space-size=128" };
    await member.start();
  }
  await expect.poll(() => statusOf(sick)).toMatchObject({ code: 0 });
  await kvctl([sick], "member", "transfer-leader", sick.name);
  await using hang = new AsyncDisposableStack();
  hang.use(await delayFsyncs(sick.process, 600_000));

  // The writes end below the leader's own limit of unsaved entries, at the first one that it holds back.
  const body = `value=${"x".repeat(250_000)}`;
  const headers = { "Content-Type": "application/x-www-form-urlencoded" };
  let count = 0;
  while ((await fetch(`${sick.clientUrl}/v2/keys/large`, { method: "PUT", headers, body })).ok) count++;

  expect(count * body.length).toBeLessThan(60_000_000);
  await sick.process.logged(/code=leader-disk-stall/);
  expect(await cluster.leader(others)).not.toBe(sick);
  expect(await get(sick, "/health")).toMatch(/^503/);
  await put(others[0].clientUrl, "/large", body);
});
