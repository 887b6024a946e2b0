import { afterEach, expect, test, vi } from "vitest";
import type { EtcdClient } from "../etcd/client.ts";
import { LeasedKey } from "./leased-key.ts";

afterEach(() => void vi.useRealTimers());

test.each(["written", "already exists", "rejected"])(
  "renews the lease during a slow write and stops afterwards: %s",
  async (outcome) => {
    vi.useFakeTimers();
    const written = Promise.withResolvers<unknown>();
    const keepLeaseAlive = vi.fn(async () => true);
    const client = {
      grantLease: async () => {},
      revokeLease: async () => {},
      txn: () => written.promise,
      keepLeaseAlive,
    };
    const key = LeasedKey.write(client as unknown as EtcdClient, Buffer.from("hold"), 5).catch(() => null);

    await vi.advanceTimersByTimeAsync(6_000);
    if (outcome === "rejected") written.reject(new Error("no leader"));
    else written.resolve({ succeeded: outcome === "written", header: { revision: 7 } });
    await (await key)?.[Symbol.asyncDispose]();
    await vi.advanceTimersByTimeAsync(6_000);

    expect(keepLeaseAlive).toHaveBeenCalledTimes(6);
  },
);
