// Aggregates samples into per-program medians and ratios of kvd to etcd.

import type { Measurement } from "./measure.ts";
import { median } from "./median.ts";
import type { Program, Scenario } from "./scenarios.ts";

/** Medians for one program. The rate is per second; latencies and CPU time are in microseconds. */
export interface Stats {
  readonly rate: number;
  readonly cpuPerRequest: number;
  readonly p50: number;
  readonly p99: number;
  readonly foreignShare: number;
}

/** The result of one scenario. Each ratio is the median over the rounds of kvd divided by etcd. */
export interface Outcome extends Scenario {
  readonly rateRatio: number;
  readonly cpuRatio: number;
  readonly etcd: Stats;
  readonly kvd: Stats;
  /** Null if the floor was not measured. */
  readonly floor: Stats | null;
}

/** The outcome of each scenario, in the order of the first samples. */
export function outcomesOf(measurements: readonly Measurement[]): readonly Outcome[] {
  const scenarios = Map.groupBy(measurements, (m) => `${m.members} ${m.operation} ${m.connections}`);
  return [...scenarios.values()].map(outcomeOf);
}

/** Returns the median over the rounds of kvd's `metric` divided by etcd's. */
export function medianRatio<T extends { readonly program: Program; readonly round: number }>(
  samples: readonly T[],
  metric: (sample: T) => number,
): number {
  const ofEtcd = new Map(samples.filter((s) => s.program === "etcd").map((s) => [s.round, metric(s)]));
  const ofKvd = samples.filter((s) => s.program === "kvd");
  return median(ofKvd.map((sample) => metric(sample) / (ofEtcd.get(sample.round) ?? Number.NaN)));
}

function outcomeOf(samples: readonly Measurement[]): Outcome {
  const [first] = samples;
  if (first === undefined) throw new Error("a scenario without samples");
  const { members, operation, connections } = first;
  const of = (program: Program) => samples.filter((sample) => sample.program === program);
  const floor = of("floor");
  return {
    members,
    operation,
    connections,
    rateRatio: medianRatio(samples, rate),
    cpuRatio: medianRatio(samples, cpuPerRequest),
    etcd: statsOf(of("etcd")),
    kvd: statsOf(of("kvd")),
    floor: floor.length === 0 ? null : statsOf(floor),
  };
}

function statsOf(samples: readonly Measurement[]): Stats {
  const middle = (metric: (sample: Measurement) => number) => median(samples.map(metric));
  return {
    rate: middle(rate),
    cpuPerRequest: middle(cpuPerRequest),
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
