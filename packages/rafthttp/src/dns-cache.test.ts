import type { LookupAddress, LookupOptions } from "node:dns";
import { expect, test } from "vitest";
import { DnsCache } from "./dns-cache.ts";
import { EventLog, ManualClock } from "../test/support/member.ts";

const V4: LookupAddress = { address: "10.0.0.1", family: 4 };
const V6: LookupAddress = { address: "fd00::1", family: 6 };

test("coalesces concurrent lookups of the same name", async () => {
  const { lookup, queried, respond } = setUp();

  const both = Promise.all([lookup("one"), lookup("one")]);
  respond("one", [V4]);

  expect(await both).toEqual([[V4], [V4]]);
  expect(queried).toEqual(["one"]);
});

test("runs at most two lookups at a time, and a hung one does not block the others", async () => {
  const { lookup, queried, respond } = setUp();
  const hanging = lookup("hangs");
  const second = lookup("two");
  const third = lookup("three");
  expect(queried).toEqual(["hangs", "two"]);

  respond("two", [V4]);
  expect(await second).toEqual([V4]);
  expect(queried).toEqual(["hangs", "two", "three"]);

  respond("three", [V6]);
  expect(await third).toEqual([V6]);
  respond("hangs", [V4]);
  expect(await hanging).toEqual([V4]);
});

test("caches a result for 10 s and does not cache failures", async () => {
  const { lookup, queried, respond, fail, clock } = setUp();
  const failing = lookup("one");
  fail("one", new Error("no name server"));
  await expect(failing).rejects.toThrow("no name server");

  const first = lookup("one");
  respond("one", [V4]);
  await first;
  clock.advance(9_999);
  expect(await lookup("one")).toEqual([V4]);
  expect(queried).toHaveLength(2);

  clock.advance(1);
  const again = lookup("one");
  respond("one", [V6]);
  expect(await again).toEqual([V6]);
});

test("serves stale addresses during a DNS outage, but not after ENOTFOUND", async () => {
  const { lookup, respond, fail, clock } = setUp();
  const first = lookup("one");
  respond("one", [V4]);
  await first;
  clock.advance(10_000);

  const duringOutage = lookup("one");
  fail("one", Object.assign(new Error("try again"), { code: "EAI_AGAIN" }));
  expect(await duringOutage).toEqual([V4]);

  const hanging = Promise.all([lookup("one"), lookup("one")]);
  clock.advance(500);
  expect(await hanging).toEqual([[V4], [V4]]);
  respond("one", [V6]); // a late result still updates the cache
  expect(await lookup("one")).toEqual([V6]);

  clock.advance(10_000);
  const gone = lookup("one");
  fail("one", Object.assign(new Error("no such host"), { code: "ENOTFOUND" }));
  await expect(gone).rejects.toThrow("no such host");
});

test("caches a name for only 1 s after a failed connection", async () => {
  const { lookup, queried, respond, doubt, clock } = setUp();
  const first = lookup("one");
  respond("one", [V4]);
  await first;

  doubt("one");
  clock.advance(999);
  expect(await lookup("one")).toEqual([V4]);
  expect(queried).toHaveLength(1);

  clock.advance(1);
  const moved = lookup("one");
  respond("one", [V6]);
  expect(await moved).toEqual([V6]);
  clock.advance(9_999);
  expect(await lookup("one")).toEqual([V6]);
  expect(queried).toHaveLength(2);
});

test("honours the `all` and `family` options", async () => {
  const { lookup, respond } = setUp();
  const all = lookup("one", { all: true });
  respond("one", [V6, V4]);

  expect(await all).toEqual([V6, V4]);
  expect(await lookup("one", { all: true, family: 4 })).toEqual([V4]);
  expect(await lookup("one", { family: 4 })).toEqual([V4]);
  expect(await lookup("one", {})).toEqual([V6]);
});

test("fails with ENOTFOUND if the name has no address of the requested family", async () => {
  const { lookup, respond } = setUp();
  const pending = lookup("one", { family: 6 });
  respond("one", [V4]);

  await expect(pending).rejects.toMatchObject({ code: "ENOTFOUND" });
});

interface SetUp {
  readonly clock: ManualClock;
  /** The names passed to the system resolver, in order. */
  readonly queried: string[];
  readonly lookup: (hostname: string, options?: LookupOptions) => Promise<LookupAddress[]>;
  readonly respond: (hostname: string, addresses: LookupAddress[]) => void;
  readonly fail: (hostname: string, error: Error) => void;
  readonly doubt: (hostname: string) => void;
}

function setUp(): SetUp {
  const clock = new ManualClock(new EventLog());
  const queried: string[] = [];
  const pending = new Map<string, (error: Error | null, addresses: LookupAddress[]) => void>();
  const hosts = new DnsCache(clock, (hostname, done) => {
    queried.push(hostname);
    pending.set(hostname, done);
  });
  return {
    clock,
    queried,
    lookup: (hostname, options = {}) =>
      new Promise((resolve, reject) => {
        hosts.lookup(hostname, options, (error, address, family) => {
          if (error !== null) reject(error);
          else resolve(typeof address === "string" ? [{ address, family: family ?? 0 }] : address);
        });
      }),
    respond: (hostname, addresses) => pending.get(hostname)?.(null, addresses),
    fail: (hostname, error) => pending.get(hostname)?.(error, []),
    doubt: (hostname) => hosts.doubt(hostname),
  };
}
