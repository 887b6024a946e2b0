import { expect, test } from "vitest";
import { chartOf } from "./chart.ts";
import { betterPeers, rowOf } from "./rows.ts";
import { summaryTable } from "./table.ts";

const SAMPLES = [
  { program: "kvd", round: 0, value: 2_000 },
  { program: "etcd", round: 0, value: 1_000 },
  { program: "consul", round: 0, value: 4_000 },
] as const;
const RATE = rowOf({ title: "PUT", unit: "req/s" }, SAMPLES, ({ value }) => value);
const KVD_ONLY = rowOf({ title: "List", unit: "ms" }, SAMPLES.slice(0, 1), ({ value }) => value);

test("the unit decides which peers are better", () => {
  expect(betterPeers(RATE)).toStrictEqual(["consul"]);
  expect(betterPeers({ ...RATE, unit: "ms" })).toStrictEqual(["etcd"]);
});

test("the summary has a column with ratios for each measured program", () => {
  expect(summaryTable([RATE, KVD_ONLY], { consul: "Consul 1.7.3" }).split("\n")).toStrictEqual([
    "| Scenario | Unit | kvd | etcd | Consul 1.7.3 |",
    "| --- | --- | ---: | ---: | ---: |",
    "| PUT | req/s | 2,000 | 1,000 (2.00) | 4,000 (0.50) |",
    "| List | ms | 2,000 |  |  |",
  ]);
});

test("the chart escapes text, and omits details and rows without a peer", () => {
  const svg = chartOf([RATE, KVD_ONLY, { ...RATE, title: "CPU", isDetail: true }], {}, "a < b & c");

  expect(svg).toContain(">4,000<");
  expect(svg).toContain("a &lt; b &amp; c");
  expect(svg).not.toMatch(/List|CPU|NaN/);
});
