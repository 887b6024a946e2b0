import { expect, test } from "vitest";
import type { Baseline, BaselineEntry } from "./baseline.ts";
import { compare } from "./comparison.ts";

const GET: BaselineEntry = {
  members: 1,
  operation: "get",
  connections: 64,
  rateRatio: 2,
  cpuRatio: 0.4,
  cpuMicroseconds: { etcd: 40, kvd: 16 },
};

test("ignores ratio changes of up to 25%", () => {
  const latest = result({ ...GET, rateRatio: 1.5, cpuRatio: 0.5 });

  expect(compare(result(GET), latest)).toStrictEqual({ comparedCount: 1, unmatched: [], changes: [] });
});

test("reports lower throughput as worse and lower CPU time as better", () => {
  const latest = result({ ...GET, rateRatio: 1.49, cpuRatio: 0.29 });

  expect(compare(result(GET), latest).changes).toStrictEqual([
    { what: "get from 64 at 1 member: rate", isWorse: true, before: 2, after: 1.49 },
    { what: "get from 64 at 1 member: CPU time", isWorse: false, before: 0.4, after: 0.29 },
  ]);
});

test("reports higher throughput as better and higher CPU time as worse", () => {
  const latest = result({ ...GET, rateRatio: 2.51, cpuRatio: 0.51 });

  expect(compare(result(GET), latest).changes.map(({ isWorse }) => isWorse)).toStrictEqual([false, true]);
});

test("ignores a slower machine if the ratios are equal", () => {
  const latest = result({ ...GET, cpuMicroseconds: { etcd: 400, kvd: 160 } });

  expect(compare(result(GET), latest).changes).toStrictEqual([]);
});

test("matches scenarios by members and connections and lists unmatched ones", () => {
  const baseline = result(GET, { ...GET, members: 3, rateRatio: 1 });
  const latest = result({ ...GET, connections: 1, rateRatio: 0.1 }, { ...GET, members: 3, rateRatio: 1 });

  expect(compare(baseline, latest)).toStrictEqual({
    comparedCount: 1,
    unmatched: ["get from 64 at 1 member", "get from 1 at 1 member"],
    changes: [],
  });
});

test("reports a NaN ratio as a change", () => {
  const latest = result({ ...GET, rateRatio: Number.NaN });

  expect(compare(result(GET), latest).changes).toHaveLength(1);
});

function result(...entries: readonly BaselineEntry[]): Baseline {
  return { machine: { cpu: "a", cpuCount: 2, node: "v26", etcd: "3.4" }, entries };
}
