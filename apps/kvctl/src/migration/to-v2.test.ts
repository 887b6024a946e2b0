import { differenceOf } from "@kv/gateway/internal";
import { afterEach, expect, test, vi } from "vitest";
import { entryOf, checkHoldDuration, withExpirationsOf, withRewritten } from "./to-v2.ts";

afterEach(() => void vi.useRealTimers());

test("computes the remaining TTL when the key is written", () => {
  const endMs = 1_800_000_000_000;
  const entry = entryOf({ path: "/1/a", value: "x", expiration: BigInt(endMs) * 1_000_000n });

  const left = [60_000, 10_000, -5_000].map((leftMs) => {
    vi.setSystemTime(endMs - leftMs);
    return entry.ttl;
  });

  expect(left).toStrictEqual([60, 10, 0]);
});

test("rewrites keys whose value was restored, except expired and already listed ones", () => {
  vi.setSystemTime(1_800_000_000_000);
  const node = { value: "x", expiration: null, revision: 7 };
  const nodes = [
    { ...node, path: "/1/again" },
    { ...node, path: "/1/old", revision: 5 },
    { ...node, path: "/1/new" },
    { ...node, path: "/1/over", expiration: 1_799_999_999_000_000_000n },
    { ...node, path: "/1/directory", value: null },
    { ...node, path: "/2/enabled" },
  ];
  const found = { nodes: new Map(nodes.map((one) => [one.path, one])) };
  const changed = nodes.filter(({ path }) => path === "/1/new");

  const steps = withRewritten({ gone: [], changed }, found, ({ revision }) => revision > 5);

  expect(steps.changed.map(({ path }) => path)).toStrictEqual(["/1/new", "/1/again"]);
});

test("tolerates clock skew in expirations, but detects a lost TTL", () => {
  const now = 1_800_000_000_000_000_000n;
  const second = 1_000_000_000n;
  const node = (path: string, seconds: bigint | null, value = "x") =>
    [path, { path, value, expiration: seconds === null ? null : now + seconds * second }] as const;
  const wanted = new Map([node("/1/ahead", 50n), node("/1/behind", 50n), node("/1/over", -1n)]);
  const there = new Map([node("/1/ahead", 60n), node("/1/behind", 40n), node("/1/over", 9n)]);

  expect(differenceOf(wanted, withExpirationsOf(wanted, there), now)).toStrictEqual({
    gone: [],
    changed: [],
  });

  const others = new Map([...there, node("/1/ahead", 60n, "y"), node("/1/behind", null)]);
  const { changed } = differenceOf(wanted, withExpirationsOf(wanted, others), now);
  expect(changed.map(({ path }) => path)).toStrictEqual(["/1/ahead", "/1/behind"]);
});

test("rejects a hold longer than gateways allow", () => {
  expect(() => checkHoldDuration(2_000)).not.toThrow();
  expect(() => checkHoldDuration(26_000)).toThrow(/nothing was switched: .* about 26 s .* --yes/);
});
