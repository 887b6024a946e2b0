// Parses the command line of main.ts. ../README.md explains the options.

import { join } from "node:path";
import { parseArgs } from "node:util";
import { OPERATIONS } from "../load/operations.ts";
import { DEFAULT_ETCD, PEERS } from "../harness/programs.ts";
import { scenariosOf, type Choice } from "./scenarios.ts";

/** The kinds of scenario. Each has an option of the same name. */
const KINDS = [
  "operations",
  "watchers",
  "transactions",
  "leases",
  "streams",
  "api",
  "resume",
  "pages",
  "expiry",
  "import",
  "storm",
  "failover",
  "idle",
  "keys",
] as const;
type Kind = (typeof KINDS)[number];

const OPTIONS = {
  only: { type: "string" },
  members: { type: "string", default: "1,3" },
  operations: { type: "string" },
  connections: { type: "string" },
  watchers: { type: "string" },
  transactions: { type: "string" },
  leases: { type: "string" },
  streams: { type: "string" },
  api: { type: "string" },
  resume: { type: "string" },
  pages: { type: "string" },
  expiry: { type: "string" },
  import: { type: "string" },
  storm: { type: "string" },
  failover: { type: "string" },
  idle: { type: "string" },
  keys: { type: "string" },
  all: { type: "boolean", default: false },
  seconds: { type: "string", default: "1.5" },
  rounds: { type: "string", default: "5" },
  floor: { type: "boolean", default: false },
  peers: { type: "string", default: PEERS.join(",") },
  etcd: { type: "string", default: DEFAULT_ETCD },
  etcd3: { type: "string", default: "etcd" },
  consul: { type: "string", default: "consul" },
  cpus: { type: "string" },
  json: { type: "string", default: join(import.meta.dirname, "../results/latest.json") },
  chart: { type: "string" },
  record: { type: "boolean", default: false },
} as const;

/** Returns the raw options and what they select. @throws {Error} if an option is invalid. */
export function parseOptions(args: readonly string[]) {
  const { values: options } = parseArgs({ args: [...args], options: OPTIONS });
  const only = options.only === undefined ? null : split(options.only).map((name) => oneOf(KINDS, name));
  const sizesOf = (kind: Kind, usual: string, isDefault = options.operations === undefined) => {
    const isSelected = only?.includes(kind) ?? (isDefault || options[kind] !== undefined);
    return isSelected ? numbers(options[kind] ?? usual) : [];
  };
  const scenarios = scenariosOf({
    members: numbers(options.members),
    operations: options.operations === undefined ? null : split(options.operations).map(choiceOf),
    connections: options.connections === undefined ? null : numbers(options.connections),
    all: options.all,
  });
  return {
    options,
    peers: split(options.peers).map((name) => oneOf(PEERS, name)),
    rounds: positiveNumber(options.rounds),
    seconds: positiveNumber(options.seconds),
    scenarios: only === null || only.includes("operations") ? scenarios : [],
    sizes: {
      watchers: sizesOf("watchers", "1000,10000", true),
      transactions: sizesOf("transactions", options.members),
      leases: sizesOf("leases", options.members),
      streams: sizesOf("streams", "1000"),
      api: sizesOf("api", "1"),
      resume: sizesOf("resume", "10000"),
      pages: sizesOf("pages", "500000"),
      expiry: sizesOf("expiry", "120"),
      import: sizesOf("import", "1000000"),
      storm: sizesOf("storm", "1000"),
      failover: sizesOf("failover", "3"),
      idle: sizesOf("idle", "15"),
      keys: sizesOf("keys", "1000000", false),
    },
  };
}

/** Parses NAME[:CONNECTIONS[:MEMBERS]]. */
function choiceOf(text: string): Choice {
  const [name = "", ...counts] = text.split(":");
  const [connections, members] = counts.map(positiveNumber);
  return { operation: oneOf(OPERATIONS, name), connections, members };
}

/** @throws {Error} unless the text is one of the names. */
export function oneOf<T extends string>(names: readonly T[], text: string): T {
  const name = names.find((candidate) => candidate === text);
  if (name === undefined) throw new Error(`${JSON.stringify(text)} is not one of ${names.join(", ")}`);
  return name;
}

/** Splits a list at commas. */
export function split(list: string): readonly string[] {
  return list === "" ? [] : list.split(",");
}

/** Parses a list of numbers above 0. */
export function numbers(list: string): readonly number[] {
  return split(list).map(positiveNumber);
}

/** @throws {Error} unless the text is a number above 0. */
export function positiveNumber(text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new Error(`${JSON.stringify(text)} is not a number above 0`);
  return value;
}
