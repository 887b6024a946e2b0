import { expect, test, vi } from "vitest";
import { Expiry, type ExpiryDeps } from "./expiry.ts";
import { expirationOf, leaseOf } from "./lease-ids.ts";
import { Leases } from "./leases.ts";

const NOW = 1_790_000_000_000_000_000n;
const SECOND = 1_000_000_000n;

test("does not expire a key early if the wall clock jumps forward", async () => {
  const { promise: first, resolve } = Promise.withResolvers<string>();
  const client = {
    grantLease: async () => {},
    leaseTtl: async () => {
      resolve("lease was queried");
      return { ttl: 62 };
    },
  } as unknown as ConstructorParameters<typeof Leases>[0];
  const leases = new Leases(client, () => NOW);
  const expiration = expirationOf(await leases.grant(NOW + 60n * SECOND)) ?? 0n;
  const mirror = {
    controlKeys: { servesV2: false, heldAt: 0 },
    store: { overdue: () => [{ path: "/1/a", expiration }] },
  } as unknown as ExpiryDeps["mirror"];
  const now = (): bigint => NOW + 3_600n * SECOND;

  const expiry = new Expiry({ mirror, leases, now, remove: async () => resolve("the key was removed") });

  expect(await first).toBe("lease was queried");
  expiry.stop();
});

test("backs off if etcd rejects an expiry", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "setTimeout", "clearTimeout"] });
  const node = { path: "/1/a", expiration: NOW };
  let tries = 0;
  const mirror = {
    controlKeys: { servesV2: false, heldAt: 0 },
    store: { overdue: () => (tries < 100 ? [node] : []), peekNode: () => node },
  } as unknown as ExpiryDeps["mirror"];
  const leases = { isOwnExpired: () => true } as unknown as Leases;
  const remove = async (): Promise<void> => void tries++;
  const expiry = new Expiry({ mirror, leases, now: () => NOW + SECOND, remove });

  await vi.advanceTimersByTimeAsync(1_000);
  const soon = tries;
  await vi.advanceTimersByTimeAsync(1_000);

  expect([soon, tries]).toStrictEqual([1, 2]);
  expiry.stop();
  vi.useRealTimers();
});

test("expires nothing during a migration hold", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "setTimeout", "clearTimeout"] });
  const controlKeys = { servesV2: false, heldAt: 7 };
  const removed: string[] = [];
  const node = { path: "/1/a", expiration: NOW };
  const store = { overdue: () => [node], peekNode: () => node };
  const mirror = { controlKeys, store } as unknown as ExpiryDeps["mirror"];
  const leases = { isOwnExpired: () => true } as unknown as Leases;
  const remove = async ({ path }: { readonly path: string }): Promise<void> => void removed.push(path);
  const expiry = new Expiry({ mirror, leases, now: () => NOW + SECOND, remove });

  await vi.advanceTimersByTimeAsync(1_000);
  expect(removed).toStrictEqual([]);

  controlKeys.heldAt = 0;
  await vi.advanceTimersByTimeAsync(200);
  expect(removed).toStrictEqual(["/1/a"]);
  expiry.stop();
  vi.useRealTimers();
});

test("expires its own keys while other gateways' leases are still live", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "setTimeout", "clearTimeout"] });
  const others = Array.from({ length: 100 }, (_, n) => ({ path: `/1/${n}`, expiration: NOW - SECOND }));
  const own = { path: "/1/own", expiration: NOW };
  const removed: string[] = [];
  const store = { overdue: () => (removed.length === 0 ? [...others, own] : others), peekNode: () => null };
  const mirror = { controlKeys: { servesV2: false, heldAt: 0 }, store } as unknown as ExpiryDeps["mirror"];
  const leases = {
    isOwnExpired: (lease: bigint) => lease === leaseOf(NOW),
    isExpired: async () => false,
  } as unknown as Leases;
  const remove = async ({ path }: { readonly path: string }): Promise<void> => void removed.push(path);
  const expiry = new Expiry({ mirror, leases, now: () => NOW + SECOND, remove });

  await vi.advanceTimersByTimeAsync(200);

  expect(removed).toStrictEqual(["/1/own"]);
  expiry.stop();
  vi.useRealTimers();
});
