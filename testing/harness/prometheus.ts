// Feeds /metrics pages to `promtool test rules` as one scrape per minute.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { outputOf } from "./programs.ts";

/** Sample values, keyed by series as it appears on the page: `name{label="value"}`. */
export type Page = ReadonlyMap<string, number>;

/** One page per minute for one instance. null is a failed scrape. */
export interface Scraped {
  readonly instance: string;
  readonly pages: readonly (Page | null)[];
}

/** The expected result of a PromQL expression at a given minute. */
export interface Expected {
  readonly expr: string;
  readonly minute: number;
  /** Values by label set, such as `{alertname="KvdDown"}`. */
  readonly samples: Readonly<Record<string, number>>;
}

export async function scrape(clientUrl: string): Promise<Page> {
  const text = await (await fetch(`${clientUrl}/metrics`)).text();
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return new Map(
    lines.map((line) => {
      const space = line.lastIndexOf(" ");
      return [line.slice(0, space), Number(line.slice(space + 1))];
    }),
  );
}

/** Evaluates `rules` against the scrapes with promtool. Rejects with its output if an expectation fails. */
export async function checkRules(
  directory: string,
  rules: string,
  scraped: readonly Scraped[],
  expected: readonly Expected[],
): Promise<void> {
  const file = join(directory, "rules-test.yml");
  const test = {
    interval: "1m",
    input_series: scraped.flatMap(seriesOf),
    promql_expr_test: expected.map(({ expr, minute, samples }) => ({
      expr,
      eval_time: `${minute}m`,
      exp_samples: Object.entries(samples).map(([labels, value]) => ({ labels, value })),
    })),
  };
  // JSON is valid YAML.
  await writeFile(file, JSON.stringify({ rule_files: [rules], evaluation_interval: "1m", tests: [test] }));
  await outputOf("promtool", ["test", "rules", file]);
}

function seriesOf({ instance, pages }: Scraped): { series: string; values: string }[] {
  const names = new Set(pages.flatMap((page) => [...(page?.keys() ?? [])]));
  const target = `instance="${instance}",job="kvd"`;
  const all = [...names].map((name) => ({
    series: name.endsWith("}") ? `${name.slice(0, -1)},${target}}` : `${name}{${target}}`,
    values: pages.map((page) => page?.get(name) ?? "_").join(" "),
  }));
  const up = { series: `up{${target}}`, values: pages.map((page) => (page === null ? 0 : 1)).join(" ") };
  return [up, ...all];
}
