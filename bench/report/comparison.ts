// Compares two runs. The tolerance is wide because samples on a shared machine are noisy.

import type { Baseline, BaselineEntry } from "./baseline.ts";

/** The relative change in a ratio that is treated as noise. */
export const TOLERANCE = 0.25;

/** A ratio that changed by more than the tolerance. */
export interface Change {
  /** Names the scenario and the metric. */
  readonly what: string;
  readonly isWorse: boolean;
  readonly before: number;
  readonly after: number;
}

export interface Comparison {
  readonly comparedCount: number;
  /** Scenarios that appear in only one run. */
  readonly unmatched: readonly string[];
  readonly changes: readonly Change[];
}

export function compare(baseline: Baseline, latest: Baseline): Comparison {
  const before = new Map(baseline.entries.map((entry) => [nameOf(entry), entry]));
  const after = new Map(latest.entries.map((entry) => [nameOf(entry), entry]));
  const unmatched = [...before.keys(), ...after.keys()].filter(
    (name) => !before.has(name) || !after.has(name),
  );
  const compared = [...after].flatMap(([name, entry]) => {
    const old = before.get(name);
    return old === undefined ? [] : [changesOf(name, old, entry)];
  });
  return { comparedCount: compared.length, unmatched, changes: compared.flat() };
}

function changesOf(name: string, before: BaselineEntry, after: BaselineEntry): readonly Change[] {
  const rate = { what: `${name}: rate`, before: before.rateRatio, after: after.rateRatio };
  const cpu = { what: `${name}: CPU time`, before: before.cpuRatio, after: after.cpuRatio };
  return [
    { ...rate, isWorse: rate.after < rate.before },
    { ...cpu, isWorse: cpu.after > cpu.before },
  ].filter((change) => !isWithin(change.before, change.after));
}

/** Returns false for NaN and infinity, so a scenario without a valid ratio cannot pass. */
function isWithin(before: number, after: number): boolean {
  return after >= before * (1 - TOLERANCE) && after <= before * (1 + TOLERANCE);
}

function nameOf({ members, operation, connections }: BaselineEntry): string {
  return `${operation} from ${connections} at ${members} member${members === 1 ? "" : "s"}`;
}
