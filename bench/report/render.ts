// Prints the summary table and draws the chart from saved results. A row in a later file replaces the same row of
// an earlier file, so that one scenario can be repeated without the others.
// With --publish, it also updates the summary table of the performance page.
//
//   pnpm bench render [--publish] [--chart FILE] RESULT.json...

import { readFileSync, writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { chartOf } from "./chart.ts";
import { PROGRAMS, type Labels } from "../harness/programs.ts";
import { withSummary } from "./published.ts";
import type { Row } from "./rows.ts";
import { summaryTable } from "./table.ts";

interface Saved {
  readonly caption: string;
  readonly labels: Labels;
  readonly rows: readonly Row[];
}

const { values, positionals } = parseArgs({
  options: { chart: { type: "string" }, publish: { type: "boolean" } },
  allowPositionals: true,
});
const runs = positionals.map((file) => JSON.parse(readFileSync(file, "utf8")) as Saved);
if (runs[0] === undefined)
  throw new Error("usage: pnpm bench render [--publish] [--chart FILE] RESULT.json...");
for (const program of PROGRAMS) {
  const names = new Set(runs.flatMap((run) => run.labels[program] ?? []));
  if (names.size > 1) throw new Error(`the results are from different programs: ${[...names].join(", ")}`);
}
const labels: Labels = Object.fromEntries(runs.flatMap((run) => Object.entries(run.labels)));
const rows = [...new Map(runs.flatMap((run) => run.rows).map((row) => [row.title, row])).values()];
console.log(summaryTable(rows, labels));
if (values.chart !== undefined) writeFileSync(values.chart, chartOf(rows, labels, runs[0].caption));
if (values.publish === true) {
  const pageFile = new URL("../../docs/operate/performance.md", import.meta.url);
  const shown = rows.filter((row) => !row.isDetail);
  writeFileSync(pageFile, withSummary(readFileSync(pageFile, "utf8"), summaryTable(shown, labels)));
}
