// Runs a benchmark by name, or the default scenarios. README.md describes each one.
//
//   pnpm bench [NAME] [OPTION...]

import { spawnSync } from "node:child_process";
import { join } from "node:path";
import process from "node:process";

const file = (path: string): string => join(import.meta.dirname, `${path}.ts`);
const FROM_SOURCE = "--conditions=@kv/source";

const PAGE_OPTIONS = `--members 1 --peers etcd,consul
  --operations get:64,qget:64,put:1,put:64,put:64:3,get-tls,put-tls,get-connect,get-password,create,put64k
  --watchers 9000 --streams 1000 --storm 1000 --failover 3
  --idle 15 --keys 1000000 --seconds 1`.split(/\s+/);

/** The arguments for Node.js, by benchmark. */
const BENCHMARKS = new Map([
  ["clients", [file("experiments/clients")]],
  ["cold", [file("experiments/cold/cold-writes")]],
  ["compare", [file("report/compare")]],
  ["dns", [file("experiments/dns")]],
  ["everyday", [file("experiments/everyday")]],
  ["gateway", [FROM_SOURCE, file("experiments/gateway")]],
  ["large", [file("experiments/large-values")]],
  ["operations", [file("scenarios/operation-table")]],
  ["page", [file("scenarios/main"), ...PAGE_OPTIONS]],
  ["queue", [FROM_SOURCE, file("experiments/recipes/queue-cost")]],
  ["recipes", [FROM_SOURCE, file("experiments/recipes/recipes")]],
  ["replica", [file("experiments/replica/replica")]],
  ["sockets", [FROM_SOURCE, file("experiments/recipes/sockets")]],
  ["render", [file("report/render")]],
  ["size", [file("scenarios/size")]],
  ["snapshot", [file("experiments/snapshot")]],
  ["starts", [file("experiments/starts")]],
  ["takeover", [file("experiments/takeover")]],
  ["v3", [file("scenarios/v3/v3")]],
  ["writes", [file("experiments/write-cost")]],
]);

const options = process.argv.slice(2);
const name = options[0]?.startsWith("-") === false ? options.shift() : undefined;
const command = name === undefined ? [file("scenarios/main")] : BENCHMARKS.get(name);
if (command === undefined) {
  process.stderr.write(
    `unknown benchmark "${name}"; expected one of: ${[...BENCHMARKS.keys()].join(", ")}\n`,
  );
  process.exit(2);
}
const { status, error } = spawnSync(process.execPath, [...command, ...options], { stdio: "inherit" });
if (error !== undefined) throw error;
process.exitCode = status ?? 1;
