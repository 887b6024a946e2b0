// Runs seeded simulations of whole members and ends with "N passed, N failed". For each failing seed, it prints
// the shrunk plan and a command that reproduces the failure.
//
//   --from N       first seed (default 1)
//   --seeds N      number of seeds (default 1000)
//   --minutes N    queue no further seed after this time
//   --seed N       run one seed and print its trace
//   --keep N,N     run only these actions of the plan
//   --client       add applications that use @kv/client, and run at feature level 4
//   --lifecycle    skip the seeds without lost disks, growth or recoveries
//   --v3           skip the seeds without v3 clients
//   --takeover     replace an etcd 3 cluster instead of running a plan
//   --sick         make one member sick instead of injecting the usual faults, and check progress
//   --operator     stop, remove and add members among sick disks, whenever the cluster allows it
//   --retries      make clients repeat writes over a lossy network, and check that each applies once
//   --upgrade      upgrade a cluster of the previous release, which is built first, from feature level 1 or 2
//   --failures N   stop after this many failures (default 5)
//   --no-shrink    do not shrink failing plans

import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { z } from "zod";
import {
  CLIENT_COVERED,
  COVERED,
  OPERATOR_COVERED,
  RETRY_COVERED,
  SICK_COVERED,
  TAKEOVER_COVERED,
  UPGRADE_COVERED,
  type Covered,
} from "./coverage.ts";
import { isLifecycleSeed } from "./lifecycle-plan.ts";
import { shrink, simulate, type SimulationOptions, type SimulationResult } from "./simulation.ts";
import type { SeedResult } from "./seed-worker.ts";
import { isV3Seed } from "./v3-plan.ts";
import { buildPreviousRelease } from "../harness/previous-release.ts";
import { runSeeds } from "../support/seed-pool.mjs";
import { remainingMs, reportCoverage } from "../support/time-budget.mjs";

/** A run of this many seeds must reach every counter. */
const COVERAGE_SEEDS = 300;

const count = z.string().regex(/^\d+$/, "expected a non-negative integer").transform(Number);
const argumentsSchema = z.object({
  from: count.default(1),
  seeds: count.default(1_000),
  minutes: count.default(Infinity),
  seed: count.optional(),
  keep: z
    .string()
    .transform((list) => list.split(",").filter(Boolean))
    .pipe(z.array(count))
    .optional(),
  failures: count.default(5),
  client: z.boolean().default(false),
  lifecycle: z.boolean().default(false),
  v3: z.boolean().default(false),
  takeover: z.boolean().default(false),
  sick: z.boolean().default(false),
  operator: z.boolean().default(false),
  retries: z.boolean().default(false),
  upgrade: z.boolean().default(false),
  shrink: z.boolean().default(true),
});

const print = (line: string): void => void process.stdout.write(`${line}\n`);

const text = { type: "string" } as const;
const flag = { type: "boolean" } as const;
const { values } = parseArgs({
  options: {
    from: text,
    seeds: text,
    minutes: text,
    seed: text,
    keep: text,
    failures: text,
    client: flag,
    lifecycle: flag,
    v3: flag,
    takeover: flag,
    sick: flag,
    operator: flag,
    retries: flag,
    upgrade: flag,
    shrink: flag,
  },
  allowNegative: true,
});
const parsed = argumentsSchema
  .refine(({ client, v3 }) => !(client && v3), "--client has its own workload, so it excludes --v3")
  .refine(
    ({ takeover, client, v3, lifecycle, keep }) => !(takeover && (client || v3 || lifecycle || keep)),
    "--takeover has no plan, so it excludes --client, --v3, --lifecycle and --keep",
  )
  .refine(
    ({ sick, takeover, client, v3, lifecycle }) => !(sick && (takeover || client || v3 || lifecycle)),
    "--sick has its own plan, so it excludes --takeover, --client, --v3 and --lifecycle",
  )
  .refine(
    ({ operator, sick, takeover, client, v3, lifecycle, keep }) =>
      !(operator && (sick || takeover || client || v3 || lifecycle || keep)),
    "--operator has no plan, so it excludes the other scenarios and --keep",
  )
  .refine(
    ({ upgrade, operator, sick, takeover, client, v3, lifecycle, keep }) =>
      !(upgrade && (operator || sick || takeover || client || v3 || lifecycle || keep)),
    "--upgrade has no plan, so it excludes the other scenarios and --keep",
  )
  .refine(
    ({ retries, upgrade, operator, sick, takeover, client, v3, lifecycle, keep }) =>
      !(retries && (upgrade || operator || sick || takeover || client || v3 || lifecycle || keep)),
    "--retries has its own plan, so it excludes the other scenarios and --keep",
  )
  .safeParse(values);
if (!parsed.success) {
  process.stderr.write(`${z.prettifyError(parsed.error)}\n`);
  process.exit(2);
}
const options = parsed.data;
const { client, takeover, sick, operator, retries } = options;
const upgrade = options.upgrade ? await installPreviousRelease() : undefined;
const isGood = options.seed === undefined ? await runMany() : await runOne(options.seed);
if (!isGood) process.exitCode = 1;

/** Builds the previous release in a directory that lasts as long as this process. */
async function installPreviousRelease(): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "kv-release-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true }));
  await buildPreviousRelease(directory);
  return directory;
}

async function runOne(seed: number): Promise<boolean> {
  const { violation, digest } = await simulate({
    seed,
    client,
    takeover,
    sick,
    operator,
    retries,
    upgrade,
    keep: options.keep,
    print,
  });
  if (violation !== null) print(`FAILED ${violation.invariant} at ${violation.timeMs} ms: ${violation.text}`);
  print(`digest ${digest}`);
  print(violation === null ? "1 passed, 0 failed" : "0 passed, 1 failed");
  return violation === null;
}

async function runMany(): Promise<boolean> {
  const hash = createHash("sha256");
  const coverage = new Map<Covered, number>();
  const recoveryTimesMs: number[] = [];
  let [passed, failed, stepCount, simulatedMs] = [0, 0, 0, 0];
  for await (const result of runSeeds<SeedResult>(new URL("seed-worker.ts", import.meta.url), tasks())) {
    hash.update(result.digest);
    for (const [kind, times] of result.coverage) coverage.set(kind, (coverage.get(kind) ?? 0) + times);
    if (result.recoveryMs !== null) recoveryTimesMs.push(result.recoveryMs);
    stepCount += result.stepCount;
    simulatedMs += result.simulatedMs;
    if (result.violation === null) passed++;
    else {
      failed++;
      await report(result.seed, result);
      if (failed >= options.failures) break;
    }
    if ((passed + failed) % 1_000 === 0) print(`${passed + failed} seeds after ${cpuSeconds()} s of CPU`);
    if (remainingMs() === 0) break;
  }
  reportCoverage(passed + failed, "seeds", options.seeds);
  const counters = scenarioCounters();
  print(counters.map((kind) => `${kind} ${coverage.get(kind) ?? 0}`).join(", "));
  print(
    `${passed + failed} seeds, ${(simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${stepCount} steps, ${cpuSeconds()} s of CPU`,
  );
  if (recoveryTimesMs.length > 0) print(`first write after the faults: ${spreadOf(recoveryTimesMs)}`);
  print(`digest ${hash.digest("hex")}`);
  // A join is retried only if no peer has a current member list, which is too rare to require of every run.
  const required = client ? CLIENT_COVERED : counters.filter((kind) => kind !== "joinRetried");
  const missing =
    passed >= COVERAGE_SEEDS && !options.lifecycle ? required.filter((kind) => !coverage.has(kind)) : [];
  for (const kind of missing) print(`FAILED: ${kind} never happened`);
  print(`${passed} passed, ${failed + missing.length} failed`);
  return passed > 0 && failed + missing.length === 0;
}

function scenarioCounters(): readonly Covered[] {
  if (takeover) return TAKEOVER_COVERED;
  if (sick) return SICK_COVERED;
  if (operator) return OPERATOR_COVERED;
  if (retries) return RETRY_COVERED;
  if (options.upgrade) return UPGRADE_COVERED;
  return client ? [...COVERED, ...CLIENT_COVERED] : COVERED;
}

function* tasks(): Generator<SimulationOptions> {
  const end = options.from + options.seeds;
  for (let seed = options.from; seed < end && process.uptime() < options.minutes * 60; seed++)
    if ((!options.lifecycle || isLifecycleSeed(seed)) && (!options.v3 || isV3Seed(seed)))
      yield { seed, client, takeover, sick, operator, retries, upgrade };
}

async function report(seed: number, result: SimulationResult): Promise<void> {
  print(`FAILED seed ${seed}: ${result.violation?.invariant}: ${result.violation?.text}`);
  if (takeover || operator || retries || upgrade !== undefined || !options.shrink) return;
  const keep = await shrink({ seed, client, sick }, result);
  for (const action of result.actions) if (keep.includes(action.number)) print(`  ${JSON.stringify(action)}`);
  print(
    `  reproduce: pnpm --filter kv-testing run sim${client ? " --client" : sick ? " --sick" : ""} --seed ${seed} --keep ${keep.join(",") || ","}`,
  );
}

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return Math.round((user + system) / 1e6);
}

function spreadOf(timesMs: readonly number[]): string {
  const sorted = timesMs.toSorted((a, b) => a - b);
  const at = (share: number): string =>
    `${(sorted[Math.ceil(share * sorted.length) - 1]! / 1_000).toFixed(1)} s`;
  return `median ${at(0.5)}, p99 ${at(0.99)}, longest ${at(1)}`;
}
