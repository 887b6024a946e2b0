// Prints the requests and CPU time per operation of every client recipe, at 1, 10 and 100 times its usual size.
// The clients and an in-memory server share this process, so the CPU time covers both. See README.md.

import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import * as current from "../packages/client/src/index.ts";
import { startTestServer } from "../packages/client/src/testing/index.ts";
import { recipeWorkloads, type Library, type Workload } from "./recipe-workloads.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "" },
    scales: { type: "string", default: "1,10,100" },
    "level-0": { type: "boolean", default: false },
    released: { type: "string" },
  },
});
const scales = values.scales.split(",").map(Number);
if (!scales.every((scale) => Number.isInteger(scale) && scale > 0))
  throw new Error("--scales needs positive integers");
const released: Library | null =
  values.released === undefined ? null : await import(pathToFileURL(resolve(values.released)).href);
const workloads = recipeWorkloads(released).filter(({ name }) => new RegExp(values.only).test(name));
if (workloads.length === 0) throw new Error("--only matches no recipe");

async function measure({ prepare, usualSize }: Workload, scale: number): Promise<string> {
  await using stack = new AsyncDisposableStack();
  const server = stack.use(await startTestServer({ featureLevel: values["level-0"] ? 0 : 1 }));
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

const row = (cells: readonly string[]): void => void process.stdout.write(`| ${cells.join(" | ")} |\n`);
row(["Operation", "Usual size", ...scales.map((scale) => `Requests and CPU at ${scale}x`)]);
row(Array.from({ length: scales.length + 2 }, () => "---"));
for (const workload of workloads) {
  const cells = [workload.name, `${workload.usualSize} ${workload.unit}`];
  for (const scale of scales) cells.push(await measure(workload, scale));
  row(cells);
}
