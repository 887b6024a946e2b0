// Formats results as Markdown tables.

import { PROGRAMS, type Labels, type Program } from "../harness/programs.ts";
import type { Outcome } from "./report.ts";
import { formatValue, type Row } from "./rows.ts";

/** Returns one line per row and one column per program. Parentheses hold kvd's value divided by the program's. */
export function summaryTable(rows: readonly Row[], labels: Labels): string {
  const programs = PROGRAMS.filter((program) => rows.some(({ medians }) => program in medians));
  return markdown(
    ["Scenario", "Unit", ...programs.map((program) => labels[program] ?? program)],
    rows.map((row) => [row.title, row.unit, ...programs.map((program) => cellOf(row, program))]),
  );
}

/** Returns one line per scenario and program, with its latency and CPU time. */
export function outcomeTable(outcomes: readonly Outcome[]): string {
  const lines = outcomes.flatMap((outcome) =>
    PROGRAMS.flatMap((program) => {
      const stats = outcome[program];
      if (stats === null) return [];
      const cells = [
        outcome.operation,
        program,
        `${outcome.members}`,
        `${outcome.connections}`,
        stats.rate.toFixed(0),
        `${(stats.p50 / 1_000).toFixed(2)}/${(stats.p99 / 1_000).toFixed(2)}`,
        stats.cpuPerRequest.toFixed(1),
        stats.generatorCpuPerRequest.toFixed(1),
        `${(stats.foreignShare * 100).toFixed(0)} %`,
      ];
      return [cells];
    }),
  );
  const scenario = ["operation", "program", "members", "connections"];
  return markdown([...scenario, "req/s", "p50/p99 ms", "CPU µs", "generator CPU µs", "foreign load"], lines);
}

function cellOf({ medians }: Row, program: Program): string {
  const value = medians[program];
  if (value === undefined) return "";
  return program === "kvd" ? formatValue(value) : comparedCell(medians.kvd ?? Number.NaN, value);
}

/** Formats a value with kvd's ratio to it. The ratio is that of the printed values, so that readers can check it. */
export function comparedCell(kvd: number, value: number): string {
  const ratio = Number(kvd.toPrecision(3)) / Number(value.toPrecision(3));
  if (!Number.isFinite(ratio)) return formatValue(value);
  return `${formatValue(value)} (${ratio < 10 ? ratio.toFixed(2) : formatValue(ratio)})`;
}

/** Formats a table. The first two columns hold text, and the others hold numbers. */
export function markdown(titles: readonly string[], lines: readonly (readonly string[])[]): string {
  const alignments = titles.map((_, column) => (column < 2 ? "---" : "---:"));
  return [titles, alignments, ...lines].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
