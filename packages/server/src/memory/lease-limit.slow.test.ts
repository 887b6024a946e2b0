import { allocate, budgetBytes, limitsFor, processLimits } from "@kv/http/internal/memory";
import type { Store } from "@kv/store";
import { LEASE_LIMITS } from "@kv/store/internal";
import { expect, test, vi } from "vitest";
import { startedServer } from "../../test/support/http/started-server.ts";
import { keysBytesFor, leaseLimit } from "./lease-limit.ts";

vi.mock(import("../../../http/src/memory/process-limits.ts"), async (original) => ({
  ...(await original()),
  processLimits: () => ({ heapBytes: 300 * 2 ** 20, residentBytes: 600 * 2 ** 20 }),
}));

test.each([
  [4e8, 2, 65_536],
  [4e8, 3, 250_000],
  [4e7, 3, 65_536],
])("a key budget of %i bytes at level %i allows %i leases", (keysBytes, level, count) => {
  expect(leaseLimit(keysBytes, level)).toBe(count);
});

test.each([65_536, 1_000_000])("the limits that are named for %i leases allow more", (count) => {
  const { heapMiB, memoryMiB } = limitsFor(keysBytesFor(0, count), "clustered");
  const limits = { heapBytes: heapMiB * 2 ** 20, residentBytes: memoryMiB * 2 ** 20 };

  expect(leaseLimit(allocate(budgetBytes(limits, "clustered")).keysBytes, 3)).toBeGreaterThan(count);
});

test("both APIs grant leases up to the limit that the metrics show", async () => {
  await using server = await startedServer(3);
  const limit = leaseLimit(allocate(budgetBytes(processLimits(), "single")).keysBytes, 3);
  const leases = server.leases.local as Store["leases"];
  while (leases.size < limit - 2) leases.grantFlat(`${leases.size}`, 600, null, 0);
  const grants = [
    () => server.leases.grant(600, null),
    () => server.v3.grant({ id: null, ttl: 600, keptDepth: 0 }, null),
  ];

  for (const grant of grants) await grant();

  for (const grant of grants)
    await expect(grant()).rejects.toMatchObject({
      etcdCause: `a cluster can have at most ${limit} leases`,
    });
  expect([server.metrics().leaseLimit, limit > LEASE_LIMITS.count]).toEqual([limit, true]);
});
