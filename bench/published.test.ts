import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { tableRows, valueOf } from "./published.ts";
import { comparedCell } from "./table.ts";

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), "utf8");
const PAGE = read("docs/operate/performance.md");
const README = read("README.md").replaceAll(/\s+/g, " ");

const rowOf = (title: string) => tableRows(PAGE).find(([first]) => first === title)!;

test.each([
  ["v3", "Range, 64 connections", "Put, 64 connections"],
  ["v2", "Linearizable GET, 64 clients", "PUT, 64 clients"],
])("the README's ranges for %s include the run of the performance page", (api, ...titles) => {
  const line = new RegExp(
    `${api}:\\*\\* (\\S+) linearizable reads or (\\S+) writes, (\\S+) and (\\S+) times`,
  );
  const ranges = line.exec(README)!.slice(1);
  const rows = titles.map((title) => rowOf(title).slice(2).map(valueOf));
  const rates = rows.map(([kvd]) => kvd!);
  const ratios = rows.map(([kvd, etcd]) => Number((kvd! / etcd!).toFixed(1)));

  for (const [at, value] of [...rates, ...ratios].entries()) {
    const bounds = ranges[at]!.split("–").map(valueOf);
    expect(value).toBeGreaterThanOrEqual(bounds[0]!);
    expect(value).toBeLessThanOrEqual(bounds.at(-1)!);
  }
});

test("the README has the failed calls and the failover time of the performance page", () => {
  const [, kvdCalls, etcdCalls] = rowOf("Rolling restart");
  const [kvdPause, etcdPause] = rowOf("Killed leader").slice(3);

  expect(README).toContain(`caused ${kvdCalls} failed calls (etcd 3.5: ${etcdCalls})`);
  expect(README).toContain(`${kvdPause} (etcd: ${etcdPause})`);
});

test("every ratio on the performance page agrees with its cells", () => {
  const compared = tableRows(PAGE).flatMap(([, , kvd = "", ...cells]) =>
    cells.filter((cell) => /^[\d,.]+ \(/.test(cell)).map((cell) => ({ kvd, cell })),
  );

  expect(compared.length).toBeGreaterThan(30);
  for (const { kvd, cell } of compared) expect(cell).toBe(comparedCell(valueOf(kvd), valueOf(cell)));
});
