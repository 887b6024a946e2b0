// Runs the long tier, which takes several hours. CI runs a fixed sample of each run.
//
//   pnpm test:long [NAME...]
//
// KV_SEED selects other random inputs. Prints `N passed, N failed`, counting each run once.

import { spawnSync } from "node:child_process";
import { join } from "node:path";
import process from "node:process";

const SIMULATOR_SEEDS = 100_000;
const MEMBER_SEEDS = 20_000;
const CLIENT_SEEDS = 5_000;
const seeds = (count) => `--from ${1 + count * Number(process.env.KV_SEED ?? 0)} --seeds ${count}`;
const vitest = (target) => `pnpm exec vitest run ${target}`;

const RUNS = {
  soak: `KV_SOAK_MINUTES=120 ${vitest("apps/kvd/test/process/soak.test.ts")}`,
  crash: `KV_CRASH_CYCLES=5000 ${vitest("apps/kvd/test/process/crash.test.ts")}`,
  sweeps: `KV_CASES=long ${vitest("apps/kvd/test/process/memory")}`,
  simulator: `pnpm --filter @kv/raft run sim ${seeds(SIMULATOR_SEEDS)}`,
  mutations: "pnpm --filter @kv/raft run test:mutations",
  "member-simulator": `pnpm --filter kv-testing run sim ${seeds(MEMBER_SEEDS)}`,
  "client-simulator": `pnpm --filter kv-testing run sim --client ${seeds(CLIENT_SEEDS)}`,
  "member-mutations": "pnpm --filter kv-testing run test:mutations",
  "http-fuzz": "pnpm --filter @kv/server run fuzz:http",
};

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(RUNS);
const unknown = names.find((name) => !Object.hasOwn(RUNS, name));
if (unknown !== undefined) {
  console.error(`unknown run "${unknown}"; expected one of ${Object.keys(RUNS).join(", ")}`);
  process.exit(2);
}

const failed = names.filter((name) => {
  console.log(`\n=== ${name}: ${RUNS[name]}`);
  const options = { cwd: join(import.meta.dirname, "../.."), shell: true, stdio: "inherit" };
  return spawnSync(RUNS[name], options).status !== 0;
});
for (const name of failed) console.log(`FAIL ${name}`);
console.log(`${names.length - failed.length} passed, ${failed.length} failed`);
process.exitCode = failed.length === 0 ? 0 : 1;
