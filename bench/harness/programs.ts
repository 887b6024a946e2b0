// Names the programs under test, and detects which peers are installed.

import process from "node:process";
import { outputOf } from "../../testing/harness/programs.ts";
import type { Command } from "../../testing/harness/server-process.ts";

/** `etcd` is etcd's v2 API, and `etcd3` is its gRPC API. */
export const PEERS = ["etcd", "etcd3", "consul"] as const;
export type Peer = (typeof PEERS)[number];

/** All programs, in the order of the tables. The floor is the lower bound on cost for any Node server. */
export const PROGRAMS = ["kvd", ...PEERS, "floor"] as const;
export type Program = (typeof PROGRAMS)[number];

/** The display name of each program in a run. */
export type Labels = Readonly<Partial<Record<Program, string>>>;

/** The default command of the `etcd` peer. */
export const DEFAULT_ETCD = "etcd --enable-v2=true";

/** The label of the `etcd` peer if its command starts kvd. */
export const OTHER_KVD = "other kvd";

/** Splits a command line at spaces. */
export function commandOf(text: string): Command {
  const [program = "", ...words] = text.split(" ").filter((word) => word !== "");
  return [program, ...words];
}

/** Returns the labels of kvd, the floor and the installed peers. Prints a notice for each other peer. */
export async function detectPrograms(
  peers: readonly Peer[],
  options: Readonly<Record<Peer, string>> & { readonly floor: boolean },
): Promise<Labels> {
  const labels: Partial<Record<Program, string>> = { kvd: "kvd" };
  if (options.floor) labels.floor = `bare Node.js ${process.versions.node}`;
  for (const peer of peers) {
    const [program, ...words] = commandOf(options[peer]);
    const label = labelOf(peer, await outputOf(program, [...words, "--version"]).catch(() => ""));
    if (label !== null) labels[peer] = label;
    else console.error(`SKIPPED: ${peer}: "${options[peer]}" is missing or unsupported; set --${peer}`);
  }
  return labels;
}

/** Derives a label from the output of `--version`. Returns null if the program cannot act as this peer. */
export function labelOf(peer: Peer, output: string): string | null {
  const version = /\d+\.\d+\.\d+/.exec(output)?.[0];
  if (version === undefined) return null;
  if (peer === "consul") return `Consul ${version}`;
  if (peer === "etcd3") return version.startsWith("3.") ? `etcd ${version} gRPC` : null;
  return /\bkvd?\b/.test(output) ? OTHER_KVD : `etcd ${version} v2`;
}

/** Returns the program order for a round. It alternates so that machine drift affects all programs equally. */
export function orderOf<T>(programs: readonly T[], round: number): readonly T[] {
  return round % 2 === 0 ? programs.toReversed() : programs;
}
