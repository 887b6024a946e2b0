import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { tableRows, valueOf } from "./published.ts";
import { comparedCell } from "./table.ts";

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");
const PAGE = read("docs/operate/performance.md");
const README = read("README.md");

const rowOf = (title: string) => tableRows(PAGE).find(([first]) => first === title)!;

/** Returns kv's and etcd's first values in a row of the page. */
const quote = (title: string) =>
  rowOf(title)
    .filter((cell, at) => at > 0 && /^\d/.test(cell))
    .slice(0, 2)
    .map((cell) => cell.replace(/ \(.*/, ""));

/** The README's rows, and the rows of the performance page that they quote. */
const QUOTED = new Map([
  ["Reads per second", "Range, 64 connections"],
  ["Writes per second", "Put, 64 connections"],
  ["Pages of 500 binary values per second", "Page of 500 among 10,000 binary values of 1 KB, 1 connection"],
  ["Seconds to delete 100,000 keys", "Deleting 100,000 keys by prefix"],
  ["Failed calls, leader killed", "Killed leader"],
  ["Failed calls, leader's disk hung", "Leader's disk hangs"],
  ["Failed calls, follower partitioned", "Partitioned follower"],
]);

/** Adds up one count of the table of writes from Node.js, for kv and for etcd. */
function clientTotals(count: "failed" | "twice"): string[] {
  const rows = tableRows(PAGE).filter(([, kv = ""]) => /^\d+ failed, /.test(kv));
  const countIn = (cell: string) => Number(new RegExp(`(\\d+) ${count}`).exec(cell)![1]);
  expect(rows).toHaveLength(6);
  return [1, 2].map((column) => String(rows.reduce((sum, row) => sum + countIn(row[column]!), 0)));
}

test("the README's table quotes the performance page", () => {
  const [, , ...rows] = tableRows(/^\| Measurement.*(?:\n\|.*)+/m.exec(README)![0]);

  expect(rows).toEqual([
    ...[...QUOTED].map(([label, title]) => [label, ...quote(title)]),
    ["Node.js client's failed calls, six scenarios", ...clientTotals("failed")],
    ["Node.js client's calls applied twice", ...clientTotals("twice")],
  ]);
});

test("the README's table has kv's worst rate, cost and failure, compared with etcd 3.5", () => {
  const rows = tableRows(PAGE.slice(PAGE.indexOf("## The v3 API")));
  const worstOf = (selected: typeof rows, badness: (values: number[]) => number) =>
    selected.toSorted((a, b) => badness(b.map(valueOf)) - badness(a.map(valueOf)))[0]![0];
  const measured = rows.filter((row) => row.length === 4 && /^\d/.test(row[2]!));
  const failures = rows.filter((row) => row.length === 5 && /^\d/.test(row[1]!));
  const rates = measured.filter(([, unit]) => unit === "req/s");
  const costs = measured.filter(([, unit]) => unit !== "req/s");

  expect([...QUOTED.values()]).toEqual(
    expect.arrayContaining([
      worstOf(rates, ([, , kv, etcd]) => etcd! / kv!),
      worstOf(costs, ([, , kv, etcd]) => kv! / etcd!),
      worstOf(failures, ([, kv]) => kv!),
    ]),
  );
});

test("every ratio on the performance page agrees with its cells", () => {
  const compared = tableRows(PAGE).flatMap(([, , kvd = "", ...cells]) =>
    cells.filter((cell) => /^[\d,.]+ \(/.test(cell)).map((cell) => ({ kvd, cell })),
  );

  expect(compared.length).toBeGreaterThan(30);
  for (const { kvd, cell } of compared) expect(cell).toBe(comparedCell(valueOf(kvd), valueOf(cell)));
});
