// Defines a row of the table of operations, and runs one.

import { DISRUPTIONS, type Application, type Disruption } from "./application.ts";
import { CHECKS } from "./checks.ts";
import type { Mix } from "./mix.ts";
import { Run, type RunOptions } from "./run.ts";

/** An operation, performed as the manual describes it. */
export interface Row {
  /** Selects the row in the benchmark. */
  readonly name: string;
  readonly title: string;
  /** Set if etcd has the same operation. */
  readonly appliesToEtcd?: true;
  /** Set if CI runs the row. The long tier runs the others. */
  readonly isInCi?: true;
  /** Returns whether the further programs that the row needs are installed. Default: it needs none. */
  readonly isAvailable?: () => boolean;
  /** What the applications may notice on kv. The mix of writes tolerates nothing. */
  readonly tolerates: readonly Disruption[];
  /** Starts a cluster and performs the operation. The checks follow. */
  perform(run: Run): Promise<void>;
}

/** What an application noticed. */
export interface Impact {
  /** The client library, and the workload if it is the mix. */
  readonly label: string;
  readonly writeCount: number;
  /** Has only what the program can detect. */
  readonly counts: ReadonlyMap<Disruption | "duplicate", number>;
  /** The longest time without an acknowledged write. */
  readonly longestPauseMs: number;
}

/** The result of a row. */
export interface Outcome {
  /** The checks that failed, and on kv the disruptions that the row does not tolerate. */
  readonly violations: readonly string[];
  readonly impacts: readonly Impact[];
  /** The end of each member's log output. */
  readonly logs: string;
}

const LOG_TAIL_LENGTH = 4_000;

/** Performs a row and then runs every check, even if an earlier one fails. */
export async function runRow(row: Row, options: RunOptions): Promise<Outcome> {
  await using run = new Run(options);
  const violations: string[] = [];
  const attempt = async (name: string, step: () => Promise<void> | void): Promise<void> => {
    try {
      await step();
    } catch (error) {
      violations.push(`${name}: ${describe(error)}`);
    }
  };
  await attempt("the procedure", () => row.perform(run));
  if (violations.length === 0)
    for (const [name, check] of Object.entries(CHECKS)) await attempt(name, () => check(run));

  const applications = [run.go, run.kv].filter(({ reports }) => reports.length > 0);
  const forbidden = DISRUPTIONS.filter((type) => options.server === "kv" && !row.tolerates.includes(type));
  for (const application of applications) {
    for (const type of forbidden) {
      for (const [error, { length }] of Map.groupBy(application.errorsOf(type), (text) => text))
        violations.push(`${type} on ${application.library}, ${length} times: ${error}`);
    }
  }
  const impacts = applications.map(impactOf);
  if (run.mix !== null) {
    impacts.push(impactOfMix(run.mix));
    if (options.server === "kv") {
      violations.push(...run.mix.failures.map((error) => `failed call in the mix: ${error}`));
      violations.push(...run.mix.duplicates.map((call) => `duplicate in the mix: ${call}`));
    }
  }
  const logs = run.members.map(({ name, process }) => `--- ${name}\n${process.log.slice(-LOG_TAIL_LENGTH)}`);
  return { violations, impacts, logs: logs.join("\n") };
}

function describe(error: unknown): string {
  const cause = error instanceof Error ? error.cause : null;
  return cause instanceof Error ? `${String(error)}\n${describe(cause)}` : String(error);
}

function impactOf(application: Application): Impact {
  const { library, writes } = application;
  let longestPauseMs = 0;
  let previousMs = Infinity;
  for (const report of application.reports) {
    // The restart of a program is not the cluster's pause.
    if (report.type === "stopped") previousMs = Infinity;
    if (report.type !== "acknowledged") continue;
    longestPauseMs = Math.max(longestPauseMs, report.endMs - previousMs);
    previousMs = report.endMs;
  }
  const counts = new Map(DISRUPTIONS.map((type) => [type, application.errorsOf(type).length]));
  return { label: library, writeCount: writes.length, counts, longestPauseMs };
}

function impactOfMix({ library, applied, failures, duplicates }: Mix): Impact {
  const pausesMs = applied.map(({ endMs }, at) => endMs - (applied[at - 1]?.endMs ?? endMs));
  return {
    label: `mix on ${library}`,
    writeCount: applied.length,
    counts: new Map([
      ["failed call", failures.length],
      ["duplicate", duplicates.length],
    ]),
    longestPauseMs: pausesMs.reduce((longest, pauseMs) => Math.max(longest, pauseMs), 0),
  };
}
