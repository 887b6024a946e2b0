// Prints the requests and CPU time per operation of every client recipe, at 1, 10 and 100 times its usual size.
// The clients and an in-memory server share this process, so the CPU time covers both.
// With --latency, it instead compares latency under contention with a release. See README.md.

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import * as current from "../../../packages/client/src/index.ts";
import { startTestServer } from "../../../packages/client/src/testing/index.ts";
import { updateWorkloads } from "./update-workloads.ts";
import { compareLatency, CONTENDED } from "./recipe-latency.ts";
import { recipeWorkloads, type Library, type Workload } from "./recipe-workloads.ts";

/** The number of clients at scale 1, with --latency. */
const USUAL_CLIENTS = 3;

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "" },
    scales: { type: "string", default: "1,10,100" },
    "level-0": { type: "boolean", default: false },
    released: { type: "string" },
    latency: { type: "boolean", default: false },
    rounds: { type: "string", default: "3" },
  },
});
const scales = values.scales.split(",").map(Number);
if (!scales.every((scale) => Number.isInteger(scale) && scale > 0))
  throw new Error("--scales needs positive integers");
const released: Library | null =
  values.released === undefined ? null : await import(pathToFileURL(resolve(values.released)).href);
const featureLevel = values["level-0"] ? 0 : 3;
await (values.latency ? printLatencies() : printCosts());

async function measure({ prepare, usualSize }: Workload, scale: number): Promise<string> {
  await using stack = new AsyncDisposableStack();
  const server = stack.use(await startTestServer({ featureLevel }));
  let requests = 0;
  const connect = ({ Client }: Library = current): current.Client =>
    stack.use(new Client({ endpoints: [server.url], timeoutMs: 60_000, onRequest: () => void requests++ }));
  const run = await prepare(usualSize * scale, connect);
  requests = 0;
  const before = process.cpuUsage();
  const operations = await run();
  const { user, system } = process.cpuUsage(before);
  return `${(requests / operations).toFixed(1)}, ${((user + system) / 1_000 / operations).toFixed(1)} ms`;
}

async function printCosts(): Promise<void> {
  const workloads = selected([...recipeWorkloads(released), ...updateWorkloads]);
  header(["Operation", "Usual size", ...scales.map((scale) => `Requests and CPU at ${scale}x`)]);
  for (const workload of workloads) {
    const cells = [workload.name, `${workload.usualSize} ${workload.unit}`];
    for (const scale of scales) cells.push(await measure(workload, scale));
    row(cells);
  }
}

async function printLatencies(): Promise<void> {
  const rounds = Number(values.rounds);
  if (!Number.isInteger(rounds) || rounds < 1) throw new Error("--rounds needs a positive integer");
  if (released === null) throw new Error("--latency requires --released");
  const workloads = selected(Object.entries(CONTENDED).map(([name, prepare]) => ({ name, prepare })));
  header([
    "Operation",
    "Clients",
    ...["p50", "p90"].flatMap((p) => [`Released ${p}`, `Current ${p}`, "Ratio"]),
  ]);
  for (const { name, prepare } of workloads)
    for (const clientCount of scales.map((scale) => USUAL_CLIENTS * scale)) {
      const cells = await compareLatency(prepare, { released, clientCount, rounds, featureLevel });
      row([name, String(clientCount), ...cells]);
    }
}

function selected<T extends { readonly name: string }>(all: readonly T[]): T[] {
  const matches = all.filter(({ name }) => new RegExp(values.only).test(name));
  if (matches.length === 0) throw new Error("--only matches no recipe");
  return matches;
}

function header(cells: readonly string[]): void {
  row(cells);
  row(cells.map(() => "---"));
}

function row(cells: readonly string[]): void {
  process.stdout.write(`| ${cells.join(" | ")} |\n`);
}
