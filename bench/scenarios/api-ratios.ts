// Compares requests of the /kv/ API with their v2 equivalents, and writes with and without an ID, in alternating samples on one member.

import { median } from "../harness/median.ts";
import { startMeter } from "../harness/meter.ts";
import { fill, planOf, type Operation } from "../load/operations.ts";
import { orderOf } from "../harness/programs.ts";
import { formatCount, formatValue } from "../report/rows.ts";
import type { Settings } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";
import { runWrk } from "../load/wrk.ts";

const PAIRS = [
  // Their sessions claim position 0, so they must run before any session can end.
  ["id-put", "put"],
  ["id-txn", "kv-write"],
  ["kv-read", "qget"],
  ["kv-write", "put"],
  ["raw-qget", "qget"],
  ["raw-get", "get"],
  ["raw-put", "put"],
  ["kv-list10", "list10"],
  ["kv-list", "list"],
] as const;

const WARM_UP_SECONDS = 2;

/** A measurement and the reference by which it is judged, with one value of each per round. */
export interface Ratio {
  readonly title: string;
  readonly reference: string;
  readonly unit: string;
  readonly pairs: readonly (readonly [measured: number, reference: number])[];
}

/** Returns the throughput and the CPU time of each pair of requests. */
export async function measureApiRatios(members: number, settings: Settings): Promise<readonly Ratio[]> {
  await using server = await startServer("kvd", { ...settings, members, featureLevel: 3 });
  const url = await server.url();
  const ratios: Ratio[] = [];
  for (const pair of PAIRS) {
    const { title, connections = 1 } = planOf(pair[0]);
    const sample = async (operation: Operation, seconds: number) => {
      const load = { operation, connections, seconds, directory: "/bench", cpus: settings.cpus };
      const seen = await runWrk(url, load, (wrkPid) => startMeter(server.pids, wrkPid));
      return { "req/s": seen.requests / seen.seconds, "CPU µs": (seen.cpuSeconds * 1e6) / seen.requests };
    };
    await fill(url, pair[0]);
    for (const operation of pair) await sample(operation, WARM_UP_SECONDS);
    const samples = await alternate(pair, settings.rounds, (operation) =>
      sample(operation, settings.seconds),
    );
    for (const unit of ["req/s", "CPU µs"] as const) {
      ratios.push({
        title: `${title}, ${formatCount(connections, "client")}`,
        reference: planOf(pair[1]).title,
        unit,
        pairs: samples.map(([kv, v2]) => [kv[unit], v2[unit]]),
      });
    }
  }
  return ratios;
}

/** Samples both cases in each round, in alternating order. Each result has the order of `cases`. */
export async function alternate<Case, Sample>(
  cases: readonly [Case, Case],
  rounds: number,
  sample: (which: Case, round: number) => Promise<Sample>,
): Promise<(readonly [Sample, Sample])[]> {
  const pairs: (readonly [Sample, Sample])[] = [];
  for (let round = 0; round < rounds; round++) {
    const samples: Sample[] = [];
    for (const at of orderOf([0, 1] as const, round)) samples[at] = await sample(cases[at], round);
    pairs.push([samples[0]!, samples[1]!]);
  }
  return pairs;
}

/** Formats the medians as a Markdown table. */
export function ratioTable(ratios: readonly Ratio[]): string {
  return [
    "| scenario | reference | unit | result | reference result | ratio |",
    "| --- | --- | --- | ---: | ---: | ---: |",
    ...ratios.map(({ title, reference, unit, pairs }) => {
      const values = ([0, 1] as const).map((at) => formatValue(median(pairs.map((pair) => pair[at]))));
      const ratio = median(pairs.map(([measured, other]) => measured / other)).toFixed(2);
      return `| ${[title, reference, unit, ...values, ratio].join(" | ")} |`;
    }),
  ].join("\n");
}
