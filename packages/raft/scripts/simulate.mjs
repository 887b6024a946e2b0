// Runs seeded cluster simulations and ends with "N passed, N failed". For each failing seed, it shrinks the
// schedule and prints a command that reproduces the failure.
//
//   --seeds N      number of seeds, split evenly between the profiles (default 20000)
//   --from N       first seed (default 1)
//   --seed N       run one seed and print its schedule
//   --profile P    use only modern, etcd2, lease or rolling
//   --keep N,N     run only these actions of the plan
//   --ticks N,N    election timeouts, assigned round-robin (default 10); enables `keepElectionTimer`, as kvd does

import { parseArgs } from "node:util";
import { Coverage, shrink, SIM_PROFILES, simulate } from "../src/sim/index.ts";
import { FAULTS_END_MS } from "../src/sim/plan.ts";
import { withTimeouts } from "../test/support/unequal-timeouts.ts";
import { runSeeds } from "../../../testing/support/seed-pool.mjs";
import { remainingMs, reportCoverage } from "../../../testing/support/time-budget.mjs";

const MAX_FAILURES = 5;

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "20000" },
    from: { type: "string", default: "1" },
    seed: { type: "string" },
    profile: { type: "string" },
    keep: { type: "string" },
    ticks: { type: "string" },
  },
});
const keep = values.keep?.split(",").filter(Boolean).map(Number);
const ticks = values.ticks?.split(",").map(Number);
const wrap = ticks && withTimeouts(ticks);
const print = (line) => process.stdout.write(`${line}\n`);

/** Assigns profiles to seeds round-robin. */
const profileOf = (seed) => values.profile ?? SIM_PROFILES[seed % SIM_PROFILES.length];

const command = ({ seed, profile }, actions) =>
  `pnpm --filter @kv/raft run sim --seed ${seed} --profile ${profile} --keep ${actions.join(",") || ","}` +
  (wrap === undefined ? "" : ` --ticks ${values.ticks}`);

async function runSeed(seed) {
  const options = { seed, profile: profileOf(seed), keep, wrap };
  return { options, result: await simulate(options) };
}

async function runOne(seed) {
  const { options, result } = await runSeed(seed);
  const { violation, actions, history, stepCount, simulatedMs } = result;
  for (const { number, atMs, deed } of actions)
    print(`${String(atMs).padStart(6)} ms  #${number} ${JSON.stringify(deed)}`);
  print(
    `seed ${seed} (${options.profile}): ${stepCount} steps, ${simulatedMs / 1000} s, ${history.length} operations`,
  );
  if (violation !== null)
    print(
      `broken: ${violation.invariant}: ${violation.text} (step ${violation.step}, ${violation.timeMs} ms)`,
    );
  print(violation === null ? "1 passed, 0 failed" : "0 passed, 1 failed");
  return violation === null;
}

async function runMany(first, count) {
  const coverage = new Coverage().toRecord();
  const recoveryTimesMs = [];
  const startMs = performance.now();
  let [passed, failed, steps, simulatedMs] = [0, 0, 0, 0];
  const tasks = Array.from({ length: count }, (_, i) => ({
    seed: first + i,
    profile: profileOf(first + i),
    keep,
    ticks,
  }));
  for await (const result of runSeeds(new URL("seed-worker.mjs", import.meta.url), tasks)) {
    if (failed === MAX_FAILURES || remainingMs() === 0) break;
    for (const [kind, times] of Object.entries(result.counts)) coverage[kind] += times;
    steps += result.stepCount;
    simulatedMs += result.simulatedMs;
    if (result.violation === null) {
      passed++;
      recoveryTimesMs.push(result.simulatedMs - FAULTS_END_MS);
      continue;
    }
    failed++;
    const { options, result: whole } = await runSeed(result.seed);
    const short = await shrink(options, whole);
    print(
      `FAILED ${result.violation.invariant}: ${result.violation.text}; reproduce: ${command(options, short.keep)}`,
    );
  }
  reportCoverage(passed + failed, "seeds", count);
  const seconds = (performance.now() - startMs) / 1000;
  print(
    Object.entries(coverage)
      .map(([kind, times]) => `${kind} ${times}`)
      .join(", "),
  );
  print(
    `${passed + failed} seeds, ${(simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${steps} steps ` +
      `in ${seconds.toFixed(0)} s: ${Math.round(steps / seconds)} steps/s`,
  );
  if (passed > 0) print(`convergence time after the last fault: ${spreadOf(recoveryTimesMs)}`);
  // A fault that was never injected finds no bugs, so count it as a failure of the simulator.
  const missing =
    values.profile === undefined && passed + failed >= 1000
      ? Object.keys(coverage).filter((kind) => coverage[kind] === 0)
      : [];
  for (const kind of missing) print(`FAILED: ${kind} never happened`);
  print(`${passed} passed, ${failed + missing.length} failed`);
  return failed === 0 && missing.length === 0;
}

/**
 * Summarizes recovery times. An election rule can keep every invariant and still prolong the time without a
 * leader.
 */
function spreadOf(timesMs) {
  const sorted = timesMs.toSorted((a, b) => a - b);
  const at = (share) => `${sorted[Math.ceil(share * sorted.length) - 1] / 1000} s`;
  return `median ${at(0.5)}, p99 ${at(0.99)}, longest ${at(1)}`;
}

const isGood =
  values.seed === undefined
    ? await runMany(Number(values.from), Number(values.seeds))
    : await runOne(Number(values.seed));
if (!isGood) process.exitCode = 1;
