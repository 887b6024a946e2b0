// Compares kvd's v3 API with etcd's. The servers alternate in short samples.
//
//   pnpm bench v3 [--etcd3 COMMAND] [--other "node OTHER_BUILD/main.js"] [--only range,put] [--scale 1] [--rounds 5]
//                 [--seconds 2]

import { parseArgs } from "node:util";
import { median } from "../../harness/median.ts";
import { detectPrograms, orderOf, OTHER_KVD, type Program } from "../../harness/programs.ts";
import { formatValue } from "../../report/rows.ts";
import { startServer } from "../../harness/servers.ts";
import { comparedCell, markdown } from "../../report/table.ts";
import { v3Scenarios, type Sampler, type Scenario } from "./v3-scenarios.ts";

const WARM_UP_SECONDS = 4;

/** Without compaction, the memory scenario exceeds etcd's default quota. */
const ETCD_FLAGS = [`--quota-backend-bytes=${2 ** 36}`];

const { values: options } = parseArgs({
  options: {
    etcd3: { type: "string", default: "etcd" },
    other: { type: "string" },
    only: { type: "string" },
    scale: { type: "string", default: "1" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
  },
});
const [rounds, seconds] = [numberOf("rounds"), numberOf("seconds")];
const scenarios = v3Scenarios(numberOf("scale"));
const names = new Set(scenarios.map(({ name }) => name));
const chosen = new Set(options.only?.split(",") ?? names);
if ([...chosen].some((name) => !names.has(name)))
  throw new Error(`--only: expected ${[...names].join(", ")}`);

const commands = { etcd: options.other ?? "", etcd3: options.etcd3, consul: "" };
const detected = await detectPrograms(["etcd3"], { ...commands, floor: false });
const columns = new Map<Program, string>([["kvd", "kvd"]]);
if (options.other !== undefined) columns.set("etcd", OTHER_KVD);
if (detected.etcd3 !== undefined) columns.set("etcd3", detected.etcd3);

console.log(markdown(["Scenario", "Unit", ...columns.values()], []));
for (const scenario of scenarios.filter(({ name }) => chosen.has(name))) {
  const samples = await measure(scenario);
  for (const [at, unit] of scenario.units.entries()) {
    const medianOf = (program: Program): number => median(samples.get(program)?.map((one) => one[at]!) ?? []);
    const cells = [...columns.keys()].map((program) => {
      if (!samples.has(program)) return "";
      return program === "kvd"
        ? formatValue(medianOf("kvd"))
        : comparedCell(medianOf("kvd"), medianOf(program));
    });
    console.log(`| ${[scenario.title, unit, ...cells].join(" | ")} |`);
  }
}

/** Starts new servers, and returns the samples of each. */
async function measure(scenario: Scenario): Promise<Map<Program, (readonly number[])[]>> {
  await using stack = new AsyncDisposableStack();
  const samplers: { sample: Sampler; results: (readonly number[])[]; program: Program }[] = [];
  for (const program of columns.keys()) {
    const given = { members: 1, cpus: null, commands, flags: [], ...(await scenario.serverOptions?.(stack)) };
    const own =
      program === "etcd3" ? { flags: [...given.flags, ...ETCD_FLAGS] } : ({ featureLevel: 3 } as const);
    const server = stack.use(await startServer(program, { ...given, ...own }));
    const sample = await scenario.prepare(stack, server);
    // The only sample follows immediately, before an idle server can return memory.
    const first = await sample(WARM_UP_SECONDS);
    samplers.push({ program, sample, results: scenario.isSingle === true ? [first] : [] });
  }
  for (let round = 0; round < rounds && scenario.isSingle !== true; round++)
    for (const { sample, results } of orderOf(samplers, round)) results.push(await sample(seconds));
  return new Map(samplers.map(({ program, results }) => [program, results]));
}

function numberOf(name: "scale" | "rounds" | "seconds"): number {
  const value = Number(options[name]);
  if (!Number.isFinite(value) || value <= 0) throw new Error(`--${name}: expected a positive number`);
  return value;
}
