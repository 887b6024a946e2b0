import { expect, test, vi } from "vitest";
import { Leases } from "./leases.ts";

const NOW = 1_790_000_000_000_000_000n;

test("does not claim another gateway's lease even if both have the same gateway number", async () => {
  vi.spyOn(Math, "random").mockReturnValue(0);
  const client = { grantLease: () => Promise.resolve() } as unknown as ConstructorParameters<
    typeof Leases
  >[0];
  const [one, other] = [new Leases(client, () => NOW), new Leases(client, () => NOW)];
  vi.restoreAllMocks();

  const lease = await one.grant(NOW);

  expect([one.isOwnExpired(lease), other.isOwnExpired(lease)]).toStrictEqual([true, false]);
});
