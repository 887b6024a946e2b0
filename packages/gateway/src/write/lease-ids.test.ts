import { expect, test } from "vitest";
import { expirationOf, leaseId, leaseOf } from "./lease-ids.ts";

test("converts between an expiration and its lease ID", () => {
  for (const ms of [946_684_800_000n, 1_790_000_000_123n, 4_000_000_000_000n]) {
    for (const [gateway, count] of [
      [0, 0],
      [31, 7],
      [5, 3],
    ] as const) {
      const lease = leaseId(ms, gateway, count);
      const expiration = expirationOf(lease);

      expect(expiration === null ? null : expiration / 1_000_000n).toBe(ms);
      expect(leaseOf(expiration ?? 0n)).toBe(lease);
    }
  }
});

test("finds no expiration in lease IDs that etcd generated", () => {
  const member = 0x7c8a_1f00_0000_0000n;
  for (const id of [0n, 1n, member + 0x01_9b2c_3d4e_5f01n, (1n << 63n) - 1n])
    expect(expirationOf(id)).toBeNull();
});
