import { expect, test, vi } from "vitest";
import { Expiry, type ExpiryDeps } from "./expiry.ts";
import { expirationOf, leaseOf } from "./lease-ids.ts";
import { Leases } from "./leases.ts";

const NOW = 1_790_000_000_000_000_000n;
const SECOND = 1_000_000_000n;

test("a wall clock that is set forward ends nothing for which etcd still has a lease", async () => {
  const { promise: first, resolve } = Promise.withResolvers<string>();
  const client = {
    grantLease: async () => {},
    leaseTtl: async () => {
      resolve("etcd was asked");
      return { ttl: 62 };
    },
  } as unknown as ConstructorParameters<typeof Leases>[0];
  const leases = new Leases(client, () => NOW);
  const expiration = expirationOf(await leases.grant(NOW + 60n * SECOND)) ?? 0n;
  const mirror = {
    notices: { servesV2: false, heldAt: 0 },
    store: { overdue: () => [{ path: "/1/a", expiration }] },
  } as unknown as ExpiryDeps["mirror"];
  const now = (): bigint => NOW + 3_600n * SECOND;

  const expiry = new Expiry({ mirror, leases, now, remove: async () => resolve("the key was removed") });

  expect(await first).toBe("etcd was asked");
  expiry.stop();
});

test("what etcd does not let go, because it is full, is tried again after a while and not at once", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "setTimeout", "clearTimeout"] });
  const node = { path: "/1/a", expiration: NOW };
  let tries = 0;
  const mirror = {
    notices: { servesV2: false, heldAt: 0 },
    store: { overdue: () => (tries < 100 ? [node] : []), look: () => node },
  } as unknown as ExpiryDeps["mirror"];
  const leases = { isOwnOver: () => true } as unknown as Leases;
  const remove = async (): Promise<void> => void tries++;
  const expiry = new Expiry({ mirror, leases, now: () => NOW + SECOND, remove });

  await vi.advanceTimersByTimeAsync(1_000);
  const soon = tries;
  await vi.advanceTimersByTimeAsync(1_000);

  expect([soon, tries]).toStrictEqual([1, 2]);
  expiry.stop();
  vi.useRealTimers();
});

test("nothing is removed while keys are moved: clients would go on from an index behind it", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "setTimeout", "clearTimeout"] });
  const notices = { servesV2: false, heldAt: 7 };
  const removed: string[] = [];
  const node = { path: "/1/a", expiration: NOW };
  const store = { overdue: () => [node], look: () => node };
  const mirror = { notices, store } as unknown as ExpiryDeps["mirror"];
  const leases = { isOwnOver: () => true } as unknown as Leases;
  const remove = async ({ path }: { readonly path: string }): Promise<void> => void removed.push(path);
  const expiry = new Expiry({ mirror, leases, now: () => NOW + SECOND, remove });

  await vi.advanceTimersByTimeAsync(1_000);
  expect(removed).toStrictEqual([]);

  notices.heldAt = 0;
  await vi.advanceTimersByTimeAsync(200);
  expect(removed).toStrictEqual(["/1/a"]);
  expiry.stop();
  vi.useRealTimers();
});

test("what others have set, and etcd does not let go yet, keeps nothing of this gateway from its end", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval", "setTimeout", "clearTimeout"] });
  const others = Array.from({ length: 100 }, (_, n) => ({ path: `/1/${n}`, expiration: NOW - SECOND }));
  const own = { path: "/1/own", expiration: NOW };
  const removed: string[] = [];
  const store = { overdue: () => (removed.length === 0 ? [...others, own] : others), look: () => null };
  const mirror = { notices: { servesV2: false, heldAt: 0 }, store } as unknown as ExpiryDeps["mirror"];
  const leases = {
    isOwnOver: (lease: bigint) => lease === leaseOf(NOW),
    isOver: async () => false,
  } as unknown as Leases;
  const remove = async ({ path }: { readonly path: string }): Promise<void> => void removed.push(path);
  const expiry = new Expiry({ mirror, leases, now: () => NOW + SECOND, remove });

  await vi.advanceTimersByTimeAsync(200);

  expect(removed).toStrictEqual(["/1/own"]);
  expiry.stop();
  vi.useRealTimers();
});
