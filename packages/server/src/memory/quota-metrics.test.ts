import { expect, test } from "vitest";
import { set, TestApi } from "../../test/support/http/api.ts";

test("names the fullest and the rejecting directories, and no others", async () => {
  await using api = await TestApi.start();
  for (let i = 10; i < 60; i++) {
    await api.txn({ writes: [set(`/${i}/k`)] });
    await api.send(`PUT /kv/quotas/bytes/${i}`, { limit: 100 * i });
  }
  for (let i = 0; i < 2; i++) await api.send("PUT /kv/raw/59/large", "x".repeat(9_000));

  expect(api.server.metrics().quotas?.directories()).toMatchObject([
    ...Array.from({ length: 20 }, (_, i) => ({ directory: `/${10 + i}`, rejected: 0 })),
    { directory: "/59", limitBytes: 5_900, rejected: 2 },
  ]);
});

test("names the directories that rejected a write last, not those that rejected the most", async () => {
  await using api = await TestApi.start();
  for (let i = 10; i < 31; i++) {
    await api.send(`PUT /kv/quotas/bytes/${i}`, { limit: 0 });
    for (let n = 0; n < (i < 30 ? 2 : 1); n++) await api.send(`PUT /kv/raw/${i}/k`, "x");
  }

  expect(api.server.metrics().quotas?.directories()).toContainEqual(
    expect.objectContaining({ directory: "/30", rejected: 1 }),
  );
});

test("a quota of 0 is empty or full, and a lease quota has no name", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  await api.send("PUT /kv/quotas/bytes/unused", { limit: 0 }, "root");
  expect(api.server.metrics().quotas?.maxUsedRatio).toBe(0);

  await api.txn({ writes: [set("/used/k")] }, "root");
  await api.send("PUT /kv/quotas/bytes/used", { limit: 0 }, "root");
  await api.grant(60, "alice");
  await api.send("PUT /kv/quotas/leases/alice", { limit: 2 }, "root");
  const { quotas } = api.server.metrics();
  expect(quotas).toMatchObject({ maxUsedRatio: 1, maxLeaseRatio: 0.5 });
  expect(quotas?.directories()).toMatchObject([
    { directory: "/used", usedRatio: 1 },
    { directory: "/unused", usedRatio: 0 },
  ]);
});
