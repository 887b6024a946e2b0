// Aggregates samples into per-program medians and ratios of kvd to etcd.

import type { Measurement } from "../scenarios/measure.ts";
import { median } from "../harness/median.ts";
import { planOf } from "../load/operations.ts";
import type { Program } from "../harness/programs.ts";
import { formatCount, medianRatio, rowOf, type Row } from "./rows.ts";
import type { Scenario } from "../scenarios/scenarios.ts";

/** Medians for one program. The rate is per second; latencies and CPU time are in microseconds. */
export interface Stats {
  readonly rate: number;
  readonly cpuPerRequest: number;
  readonly generatorCpuPerRequest: number;
  readonly p50: number;
  readonly p99: number;
  readonly foreignShare: number;
}

/**
 * The result of one scenario. Each ratio is the median over the rounds of kvd divided by etcd. A program that was
 * not measured is null.
 */
export interface Outcome extends Scenario, Readonly<Record<Program, Stats | null>> {
  readonly rateRatio: number;
  readonly cpuRatio: number;
  readonly kvd: Stats;
}

/** The outcome of each scenario, in the order of the first samples. */
export function outcomesOf(measurements: readonly Measurement[]): readonly Outcome[] {
  return [...Map.groupBy(measurements, titleOf).values()].map(outcomeOf);
}

/** Returns the throughput of each scenario. */
export function operationRows(measurements: readonly Measurement[]): readonly Row[] {
  return [...Map.groupBy(measurements, titleOf)].map(([title, samples]) =>
    rowOf({ title, unit: "req/s" }, samples, rate),
  );
}

function titleOf({ operation, connections, members }: Scenario): string {
  const title = `${planOf(operation).title}, ${formatCount(connections, "client")}`;
  return members === 1 ? title : `${title}, ${members} members`;
}

function outcomeOf(samples: readonly Measurement[]): Outcome {
  const [first] = samples;
  if (first === undefined) throw new Error("a scenario without samples");
  const { members, operation, connections } = first;
  const of = (program: Program) => samples.filter((sample) => sample.program === program);
  const maybeStats = (program: Program) => (of(program).length === 0 ? null : statsOf(of(program)));
  return {
    members,
    operation,
    connections,
    rateRatio: medianRatio(samples, rate),
    cpuRatio: medianRatio(samples, cpuPerRequest),
    kvd: statsOf(of("kvd")),
    etcd: maybeStats("etcd"),
    etcd3: maybeStats("etcd3"),
    consul: maybeStats("consul"),
    floor: maybeStats("floor"),
  };
}

function statsOf(samples: readonly Measurement[]): Stats {
  const middle = (metric: (sample: Measurement) => number) => median(samples.map(metric));
  return {
    rate: middle(rate),
    cpuPerRequest: middle(cpuPerRequest),
    generatorCpuPerRequest: middle(({ generatorSeconds, requests }) => (generatorSeconds * 1e6) / requests),
    p50: middle(({ p50 }) => p50),
    p99: middle(({ p99 }) => p99),
    foreignShare: middle((sample) => sample.foreignShare),
  };
}

function rate({ requests, seconds }: Measurement): number {
  return requests / seconds;
}

function cpuPerRequest({ cpuSeconds, requests }: Measurement): number {
  return (cpuSeconds * 1e6) / requests;
}
