// Runs the long tier within a time budget, 60 minutes by default. CI runs a fixed sample of most suites.
//
//   pnpm test:long [--minutes N] [NAME...]
//
// KV_SEED selects other random inputs. Prints what each suite covered, then `N passed, N failed`.

import process from "node:process";
import { parseArgs } from "node:util";
import { runSuites } from "./budgeted-suites.mjs";

const SEED = Number(process.env.KV_SEED ?? 0);
const seeds = (count) => `--from ${1 + count * SEED} --seeds ${count}`;
const vitest = (file, folder = "apps/kvd/test") =>
  `pnpm exec vitest run --maxWorkers=2 --reporter=verbose ${folder}/${file}`;
/** Runs every case of some test files, and fails if they skip a test. */
const whole = (...files) => `KV_CASES=long KV_REQUIRE_PEERS=1 pnpm --silent test:suite ${files.join(" ")}`;
const raft = (script) => `pnpm --filter @kv/raft run ${script}`;
const members = (script) => `pnpm --filter kv-testing run ${script}`;

/** The tests of which CI runs only some cases, seeds or rounds. */
const SAMPLED = [
  "apps/kvctl/test/process/replay.test.ts",
  "apps/kvd/test/etcd/differential.test.ts",
  "apps/kvd/test/etcd/programs/",
  "apps/kvd/test/process/recipes.test.ts",
  "packages/server/src/http/recorded-cases.slow.test.ts",
  ...["account-changes", "empty-members", "log-divergence", "simulation"].map(
    (name) => `testing/test/${name}.test.ts`,
  ),
];

/** Omits the files that `soak` and `sweeps` run. They stop at a deadline, and that of `cases` has passed when they start. */
const WITHOUT_OWN_SUITES = ["soak", "memory"].map((name) => `--exclude "**/process/${name}*"`);

// The two lanes run concurrently, and a weight is a suite's share of its lane. The soak test is mostly idle, so it
// overlaps with the simulator that needs the most CPU time.
const LANES = [
  {
    // These suites have real timeouts.
    niceness: 0,
    suites: [
      // CI and `cases` run this folder with Debian's etcd 3.4.
      {
        name: "versions",
        weight: 7,
        command: `PATH="$(dirname "\${KV_NEWER_ETCD%%:*}"):$PATH" ${whole("apps/kvd/test/gateway/")}`,
        graceMs: 20 * 60_000,
      },
      {
        name: "cases",
        weight: 16,
        command: `KV_RESTARTS=10 KV_RECIPE_KILLS=10 ${whole(".long.test.", ...SAMPLED, ...WITHOUT_OWN_SUITES)}`,
        graceMs: 60 * 60_000,
      },
      {
        name: "properties",
        weight: 4,
        command: "KV_CASES=all pnpm --silent test:quick",
        graceMs: 20 * 60_000,
      },
      { name: "etcd-e2e", weight: 12, command: members("test:etcd"), graceMs: 20 * 60_000 },
      { name: "soak", weight: 16, command: vitest("process/soak.long.test.ts") },
      { name: "mutations", weight: 7, command: raft("test:mutations") },
      // The grace period exceeds the timeout of one case.
      {
        name: "sweeps",
        weight: 11,
        command: `KV_CASES=long ${vitest("process/memory")}`,
        graceMs: 11 * 60_000,
      },
      {
        name: "largest-requests",
        weight: 12,
        command: `KV_CASES=long ${vitest("largest-requests.test.ts", "testing/test")}`,
        graceMs: 20 * 60_000,
      },
      { name: "crash", weight: 6, command: `KV_CRASH_CYCLES=5000 ${vitest("process/crash.test.ts")}` },
      {
        name: "v3-differential",
        weight: 5,
        command: `KV_SEED=${1 + 10_000 * SEED} KV_V3_REQUESTS=10000000 ${vitest("etcd/v3/")}`,
      },
    ],
  },
  {
    // A lack of CPU time only reduces what these suites cover.
    niceness: 10,
    suites: [
      { name: "client-simulator", weight: 20, command: members(`sim --client ${seeds(5_000)}`) },
      { name: "member-mutations", weight: 10, command: members("test:mutations") },
      { name: "member-simulator", weight: 13, command: members(`sim ${seeds(20_000)}`) },
      { name: "sick-member-simulator", weight: 6, command: members(`sim --sick ${seeds(2_000)}`) },
      { name: "retry-simulator", weight: 4, command: members(`sim --retries ${seeds(5_000)}`) },
      { name: "operator-simulator", weight: 4, command: members(`sim --operator ${seeds(2_000)}`) },
      { name: "upgrade-simulator", weight: 4, command: members(`sim --upgrade ${seeds(2_000)}`) },
      { name: "takeover-simulator", weight: 4, command: members(`sim --takeover ${seeds(1_000)}`) },
      { name: "simulator", weight: 7, command: raft(`sim ${seeds(100_000)}`) },
      {
        name: "http-fuzz",
        weight: 6,
        command: `KV_FUZZ_SEED=${2 + SEED} pnpm --filter @kv/http run fuzz:http`,
      },
    ],
  },
];
const NAMES = LANES.flatMap(({ suites }) => suites.map(({ name }) => name));

const { budgetMs, names } = readArguments();
const interrupt = new AbortController();
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => interrupt.abort());

const lanes = LANES.map(({ niceness, suites }) => {
  const chosen = suites.filter(({ name }) => names.includes(name));
  return runSuites(chosen, { budgetMs, niceness, print: console.log, signal: interrupt.signal });
});
const results = (await Promise.all(lanes)).flat();

console.log("\n=== summary");
for (const { name, elapsedMs, coverage, failure } of results) {
  const minutes = (elapsedMs / 60_000).toFixed(1).padStart(5);
  const details = [failure ?? [], coverage].flat().join("; ");
  console.log(`${failure === null ? "ok  " : "FAIL"} ${name.padEnd(16)} ${minutes} min  ${details}`);
}
const failed = results.filter(({ failure }) => failure !== null).length;
console.log(`${results.length - failed} passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;

function readArguments() {
  try {
    const options = { minutes: { type: "string", default: "60" } };
    const { values, positionals } = parseArgs({ options, allowPositionals: true });
    const minutes = Number(values.minutes);
    if (!Number.isFinite(minutes) || minutes <= 0) throw new Error("--minutes must be a positive number");
    if (!Number.isInteger(SEED) || SEED < 0) throw new Error("KV_SEED must be a non-negative integer");
    const unknown = positionals.find((name) => !NAMES.includes(name));
    if (unknown !== undefined)
      throw new Error(`unknown suite "${unknown}"; expected one of ${NAMES.join(", ")}`);
    return { budgetMs: minutes * 60_000, names: positionals.length > 0 ? positionals : NAMES };
  } catch (error) {
    console.error(`${error.message}\nusage: pnpm test:long [--minutes N] [NAME...]`);
    return process.exit(2);
  }
}
