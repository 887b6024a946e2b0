// Replays recorded executions of other raft implementations. Selects the comparison for each recording and
// how much of it must match.

import { replaySettled } from "./replay-settled.ts";
import { replayStrict } from "./replay-strict.ts";
import type { Trace } from "./trace-format.ts";

/** The result of a replay. */
export interface ReplayResult {
  /** Number of events that matched before the first difference. */
  readonly matched: number;
  /** The first difference, or null. */
  readonly difference: string | null;
}

/** Whether one recording passed. */
export interface Verdict {
  readonly name: string;
  readonly isPassed: boolean;
  readonly text: string;
}

/** Classes of `etcd2` recordings that must match completely. */
const SETTLED_CLASSES: ReadonlySet<string> = new Set([
  "calm",
  "single",
  "two",
  "batched",
  "lossy",
  "partition5",
  "crash",
  "snapshot",
  "flow",
  "flow0",
  "bigids",
  "divergent",
]);

/**
 * Minimum matching events for the `etcd2` recordings that are expected to diverge. Unlike etcd 2.x, this core
 * withholds votes during a leader's lease, tracks peer activity for longer, and does not campaign with an
 * unapplied configuration change. Unlisted recordings must match completely.
 */
const MINIMUM_EVENT_COUNTS: ReadonlyMap<string, number> = new Map([
  ["v2-044-confchange", 106],
  ["v2-046-confchange", 428],
  ["v2-051-checkquorum", 1145],
  ["v2-053-checkquorum", 99],
  ["v2-060-chaos", 3285],
  ["v2-062-chaos", 1616],
  ["v2-064-chaos", 2744],
]);

/** Replays a recording with the comparison for its profile. */
export function replay(trace: Trace): ReplayResult {
  return trace.header.profile === "modern" ? replayStrict(trace) : replaySettled(trace);
}

/** Replays a recording and checks that enough of it matched. */
export function judge(trace: Trace): Verdict {
  const { name, class: traceClass } = trace.header;
  const { matched, difference } = replay(trace);
  const all = trace.events.length;
  const isWhole = trace.header.profile === "modern" || SETTLED_CLASSES.has(traceClass);
  const required = isWhole ? all : (MINIMUM_EVENT_COUNTS.get(name) ?? all);
  const isPassed = matched >= required && (difference === null || !isWhole);
  const text = `${matched} of ${all} events${difference === null ? "" : `, then ${difference}`}`;
  return { name, isPassed, text };
}
