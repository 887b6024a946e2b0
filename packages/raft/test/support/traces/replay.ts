// Replays recorded executions of other raft implementations. Selects the comparison for each recording and
// how much of it must match.

import type { Comparer } from "./compare.ts";
import { settledComparer } from "./replay-settled.ts";
import { strictComparer } from "./replay-strict.ts";
import { messageFromTrace, type Trace, type TraceMessage } from "./trace-format.ts";
import { TracedNode } from "./traced-node.ts";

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

/** Replays a recording up to the first difference, with the comparison for its profile. */
export function replay({ header, events }: Trace): ReplayResult {
  const comparerOf = header.profile === "modern" ? strictComparer : settledComparer;
  const comparers = new Map<string, Comparer>();
  for (const { id, boot, st } of header.nodes) {
    const ownEvents = events.filter(({ n }) => n === id);
    const comparer = comparerOf(new TracedNode(id, header, boot), ownEvents);
    const difference = comparer.start(st);
    if (difference !== null) return { matched: 0, difference: `node ${id} at its start: ${difference}` };
    comparers.set(id, comparer);
  }
  const messages = new Map<number, TraceMessage>();
  for (const [matched, event] of events.entries()) {
    for (const message of event.rd?.msgs ?? []) messages.set(message.id ?? -1, message);
    const comparer = comparers.get(event.n);
    if (comparer === undefined) return { matched, difference: `there is no node ${event.n}` };
    const recorded = messages.get(event.m ?? -1);
    const difference = comparer.step(event, recorded === undefined ? null : messageFromTrace(recorded));
    if (difference !== null) return { matched, difference: `event ${event.i} (${event.ev}): ${difference}` };
  }
  return { matched: events.length, difference: null };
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
