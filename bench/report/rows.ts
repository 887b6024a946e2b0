// Reduces the samples of any scenario to rows that compare the programs. The summary table and the chart show them.

import { median } from "../harness/median.ts";
import { PEERS, type Peer, type Program } from "../harness/programs.ts";

/** Identifies a sample. Samples with the same round were taken consecutively. */
export interface Tagged {
  readonly program: Program;
  readonly round: number;
}

/** A measured quantity. Higher is better for `req/s` and `events/s`, and lower is better for the other units. */
export interface Metric {
  readonly title: string;
  readonly unit: "req/s" | "events/s" | "ms" | "µs" | "MB" | "bytes";
  /** Set if the chart omits the row. */
  readonly isDetail?: true;
}

/** One metric of all programs that were measured. */
export interface Row extends Metric {
  readonly medians: Readonly<Partial<Record<Program, number>>>;
  readonly samples: Readonly<Partial<Record<Program, readonly number[]>>>;
}

/** Aggregates one value per sample. */
export function rowOf<T extends Tagged>(
  metric: Metric,
  samples: readonly T[],
  valueOf: (sample: T) => number,
): Row {
  const groups = [...Map.groupBy(samples, ({ program }) => program)];
  return {
    ...metric,
    medians: Object.fromEntries(groups.map(([program, own]) => [program, median(own.map(valueOf))])),
    samples: Object.fromEntries(groups.map(([program, own]) => [program, own.map(valueOf)])),
  };
}

/** Returns the median over the rounds of kvd's value divided by etcd's, or NaN without a pair. */
export function medianRatio<T extends Tagged>(samples: readonly T[], valueOf: (sample: T) => number): number {
  const ofOther = new Map(samples.filter((s) => s.program === "etcd").map((s) => [s.round, valueOf(s)]));
  const ofKvd = samples.filter((s) => s.program === "kvd");
  return median(ofKvd.map((sample) => valueOf(sample) / (ofOther.get(sample.round) ?? Number.NaN)));
}

/** Returns true for rates, and false for times and sizes. */
export function isHigherBetter({ unit }: Metric): boolean {
  return unit.endsWith("/s");
}

/** Returns the peers whose median is better than kvd's. */
export function betterPeers(row: Row): readonly Peer[] {
  const { kvd = Number.NaN } = row.medians;
  return PEERS.filter((peer) => {
    const value = row.medians[peer] ?? Number.NaN;
    return isHigherBetter(row) ? value > kvd : value < kvd;
  });
}

/** Formats a measured value with three significant digits. */
export function formatValue(value: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}

/** Formats a count with its noun, such as "1,000 clients". */
export function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString("en-US")} ${noun}${count === 1 ? "" : "s"}`;
}
