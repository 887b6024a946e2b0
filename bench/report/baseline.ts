// Summarizes a run for later comparison. Ratios to etcd are comparable across machines; CPU time per request
// is only meaningful on the same machine.

import type { Outcome } from "./report.ts";
import type { FanOutOutcome } from "../scenarios/watchers.ts";

/** The hardware and software versions of a run. */
export interface Machine {
  readonly cpu: string;
  readonly cpuCount: number;
  readonly node: string;
  readonly etcd: string;
}

/**
 * The result of one scenario. Ratios are kvd divided by etcd. For `watch`, a connection is a watcher and a
 * request is a delivered event.
 */
export interface BaselineEntry {
  readonly members: number;
  readonly operation: string;
  readonly connections: number;
  readonly rateRatio: number;
  readonly cpuRatio: number;
  readonly cpuMicroseconds: { readonly etcd: number; readonly kvd: number };
}

export interface Baseline {
  readonly machine: Machine;
  readonly entries: readonly BaselineEntry[];
}

export function baselineOf(
  machine: Machine,
  outcomes: readonly Outcome[],
  fanOuts: readonly FanOutOutcome[],
): Baseline {
  const requests = outcomes
    .filter(hasEtcd)
    .map(({ members, operation, connections, rateRatio, cpuRatio, etcd, kvd }) => ({
      members,
      operation,
      connections,
      rateRatio: rounded(rateRatio),
      cpuRatio: rounded(cpuRatio),
      cpuMicroseconds: { etcd: rounded(etcd.cpuPerRequest), kvd: rounded(kvd.cpuPerRequest) },
    }));
  const watches = fanOuts.filter(hasEtcd).map(({ watchers, rateRatio, cpuRatio, etcd, kvd }) => ({
    members: 1,
    operation: "watch",
    connections: watchers,
    rateRatio: rounded(rateRatio),
    cpuRatio: rounded(cpuRatio),
    cpuMicroseconds: {
      etcd: rounded((etcd.cpuSeconds * 1e6) / watchers),
      kvd: rounded((kvd.cpuSeconds * 1e6) / watchers),
    },
  }));
  return { machine, entries: [...requests, ...watches] };
}

function hasEtcd<T extends { readonly etcd: object | null }>(
  outcome: T,
): outcome is T & { readonly etcd: object } {
  return outcome.etcd !== null;
}

/** Rounds to three significant digits, which exceeds the measurement precision and keeps diffs readable. */
function rounded(value: number): number {
  return Number(value.toPrecision(3));
}
