import { expect, test } from "vitest";
import { RANGES_MAX, summarize, type ChangedRange } from "./range-summary.ts";

const scrambled = (n: number): string => (Math.imul(n, 0x9e3779b1) >>> 0).toString(16);

function summaryOf(names: readonly string[]): ChangedRange[] {
  const all = names.map((first, at) => ({ first, last: first, revision: at + 1 }));
  let summary: ChangedRange[] = [];
  for (let at = 0; at < all.length; at += 2_048) summary = summarize(summary, all.slice(at, at + 2_048));
  return summary;
}

function revisionOf(summary: readonly ChangedRange[], name: string): number {
  const covering = summary.filter(({ first, last }) => first <= name && name <= last);
  return Math.max(0, ...covering.map(({ revision }) => revision));
}

test("is exact while it has room, however often a name changes", () => {
  const room = RANGES_MAX / 2;
  const summary = summaryOf(Array.from({ length: 3 * room }, (_, at) => scrambled((at >> 1) % room)));
  expect(summary.filter(({ first, last }) => first === last)).toHaveLength(room);
  expect(revisionOf(summary, scrambled(0))).toBe(2 * room + 2);
});

test.each<[string, (at: number) => string]>([
  ["contenders for one lock", (at) => `/app/locks/job/${scrambled(at)}`],
  ["locks with short unique names", (at) => `/l/${scrambled(at)}/1`],
  ["locks on both sides", (at) => `/app/${at % 2 === 0 ? "a" : "z"}/job-${at}/${scrambled(at)}`],
  ["files on both sides", (at) => `/app/${at % 2 === 0 ? "cache" : "cron"}-${at}`],
  ["one key among others", (at) => (at % 2 === 0 ? "/app/k" : `/app/k${scrambled(at)}`)],
  ["locks in the parent directory", (at) => `/app/${scrambled(at)}/1`],
  ["locks of a thousand tenants", (at) => `/tenant/${at % 1_000}/lock/${scrambled(at)}`],
])("covers every change, but no quiet directory, after %s", (_name, nameOf) => {
  const names = ["/etc/a", "/etc/z", ...Array.from({ length: 20_000 }, (_, at) => nameOf(at))];
  const summary = summaryOf(names);

  expect(summary.length).toBeLessThanOrEqual(RANGES_MAX);
  expect(names.filter((name, at) => at % 37 === 0 && revisionOf(summary, name) <= at)).toEqual([]);
  for (const quiet of ["/app/config/a", "/tenant/500/config", "/etc/m"])
    expect(revisionOf(summary, quiet), quiet).toBe(0);
});

test("keeps the end of a range that merges with the names inside it", () => {
  const wide = Array.from({ length: RANGES_MAX }, (_, at) => ({
    first: `/${at}/`,
    last: `/${at}/z`,
    revision: 1,
  }));
  const inner = wide.map(({ first }) => ({ first: `${first}a`, last: `${first}a`, revision: 2 }));
  const summary = summarize(summarize([], wide), inner);
  expect(wide.filter(({ last }, at) => at % 37 === 0 && revisionOf(summary, last) === 0)).toEqual([]);
});
