// Starts the servers under test.

import { join } from "node:path";
import process from "node:process";
import { freePorts, nextHost } from "../apps/kvd/test/harness/addresses.ts";
import { startCluster } from "../apps/kvd/test/harness/cluster.ts";
import { getJson } from "../apps/kvd/test/harness/keys.ts";
import { serverCommand, ServerProcess } from "../apps/kvd/test/harness/server-process.ts";
import type { Command } from "../apps/kvd/test/harness/server-process.ts";
import { until } from "../apps/kvd/test/harness/until.ts";
import { pinned } from "./pinned.ts";
import type { Program } from "./scenarios.ts";

/** A running server or cluster. Disposing of it stops it. */
export interface Server extends AsyncDisposable {
  /** The IDs of all its processes. */
  readonly pids: readonly number[];
  /** Returns the leader's client URL. */
  url(): Promise<string>;
}

/** How servers are started. */
export interface ServerOptions {
  readonly members: number;
  /** A taskset CPU list, or null for all CPUs. */
  readonly cpus: string | null;
  /** The command line of the server to compare with. */
  readonly etcd: string;
  /** kvd's feature level. Default: 0. */
  readonly featureLevel?: 1;
}

/**
 * Gives both servers etcd 3.4's snapshot interval. kvd defaults to etcd 2.3's, which is ten times shorter.
 */
const SAME_WORK = "--snapshot-count=100000";
/** The default server to compare with. */
export const DEFAULT_ETCD = "etcd --enable-v2=true";

/** Splits a command line at spaces. */
export function etcdCommand(text: string): Command {
  const [program = "", ...words] = text.split(" ").filter((word) => word !== "");
  return [program, ...words];
}

/** Starts a program and waits until it is ready. The floor is always a single process. */
export async function startServer(program: Program, options: ServerOptions): Promise<Server> {
  const { members, cpus, etcd, featureLevel } = options;
  if (program === "floor") return startFloor(cpus);
  const command = program === "etcd" ? etcdCommand(etcd) : serverCommand();
  const flags = featureLevel === undefined ? [SAME_WORK] : [SAME_WORK, `--feature-level=${featureLevel}`];
  const cluster = await startCluster(members, { command: pinned(cpus, [...command, ...flags]) });
  for (const { clientUrl } of featureLevel === undefined ? [] : cluster.members) {
    const levelOf = async () => (await getJson<{ level: number }>(`${clientUrl}/kv/features`)).level;
    await until("the feature level", async () => ((await levelOf()) === featureLevel ? true : null));
  }
  return {
    pids: cluster.members.map((member) => member.process.pid),
    url: async () => (await cluster.leader()).clientUrl,
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}

async function startFloor(cpus: string | null): Promise<Server> {
  const host = nextHost();
  const [port] = await freePorts(host, 1);
  const script = join(import.meta.dirname, "floor.ts");
  const floor = new ServerProcess([`${port}`, host], { command: pinned(cpus, [process.execPath, script]) });
  await floor.logged(/floor is ready/);
  return {
    pids: [floor.pid],
    url: async () => `http://${host}:${port}`,
    [Symbol.asyncDispose]: () => floor[Symbol.asyncDispose](),
  };
}
