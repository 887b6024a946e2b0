import { afterEach, expect, test, vi } from "vitest";
import type { EtcdClient } from "../etcd/client.ts";
import { LeasedKey } from "./leased-key.ts";

afterEach(() => void vi.useRealTimers());

test.each(["written", "there already", "refused"])(
  "a lease is renewed while etcd's disk holds its key up, and not after the end: %s",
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
    if (outcome === "refused") written.reject(new Error("no leader"));
    else written.resolve({ succeeded: outcome === "written", header: { revision: 7 } });
    await (await key)?.[Symbol.asyncDispose]();
    await vi.advanceTimersByTimeAsync(6_000);

    expect(keepLeaseAlive).toHaveBeenCalledTimes(6);
  },
);
