// Starts the servers under test.

import { join } from "node:path";
import process from "node:process";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { getJson, request } from "../../testing/harness/keys.ts";
import { initialCluster, newMember } from "../../testing/harness/member.ts";
import { serverCommand, ServerProcess } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";
import { startConsul } from "./consul.ts";
import { pinned } from "./pinned.ts";
import { commandOf, type Program } from "./programs.ts";
import type { Cluster, Server, ServerMember, ServerOptions } from "./server.ts";
import { newTlsListener } from "./tls-listener.ts";

/** Gives kvd and etcd the snapshot interval of etcd 3.4. kvd defaults to etcd 2.3's, which is ten times shorter. */
const SAME_WORK = "--snapshot-count=100000";

/** Starts a program and waits until it is ready. The floor is always a single process. */
export async function startServer(program: Program, options: ServerOptions): Promise<Server> {
  await using stack = new AsyncDisposableStack();
  const cluster = await launch(stack, program, options);
  const { members } = cluster;
  const leader = () =>
    until(`a leader of ${program}`, async () => {
      for (const member of members) if (await cluster.isLeader(member.url)) return member;
      return null;
    });
  const owned = stack.move();
  return {
    program,
    members,
    pids: members.map((member) => member.process.pid),
    leader,
    url: async () => (await leader()).url,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Starts programs concurrently. `stack` stops them, even if one fails to start. */
export async function startServers(
  stack: AsyncDisposableStack,
  programs: readonly Program[],
  options: ServerOptions,
): Promise<readonly Server[]> {
  const starts = programs.map(async (program) => stack.use(await startServer(program, options)));
  await Promise.allSettled(starts);
  return Promise.all(starts);
}

function launch(stack: AsyncDisposableStack, program: Program, options: ServerOptions): Promise<Cluster> {
  if (program === "floor") return startFloor(stack, options);
  if (program === "consul") return startConsul(stack, options);
  return startEtcdCompatible(stack, program, options);
}

async function startEtcdCompatible(
  stack: AsyncDisposableStack,
  program: "kvd" | "etcd" | "etcd3",
  options: ServerOptions,
): Promise<Cluster> {
  const { cpus, commands, featureLevel } = options;
  const command = pinned(cpus, program === "kvd" ? serverCommand() : commandOf(commands[program]));
  const planned = [];
  for (let n = 1; n <= options.members; n++) {
    const member = stack.use(await newMember(`m${n}`, command));
    planned.push({ member, tls: options.hasTls ? await newTlsListener(stack) : null });
  }
  const flags = [...initialCluster(planned.map(({ member }) => member)), ...(options.flags ?? [])];
  if (!options.hasDefaultSnapshots) flags.unshift(SAME_WORK);
  if (featureLevel !== undefined) flags.push(`--feature-level=${featureLevel}`);
  const members = await Promise.all(
    planned.map(async ({ member, tls }): Promise<ServerMember> => {
      const url = member.clientUrl;
      const tlsFlags =
        tls === null
          ? []
          : [
              `--listen-client-urls=${url},${tls.url.origin}`,
              `--cert-file=${tls.cert}`,
              `--key-file=${tls.key}`,
            ];
      await member.start([...flags, ...tlsFlags]);
      return { process: member.process, url, loadUrl: tls?.url.origin ?? url };
    }),
  );
  for (const { url } of featureLevel === undefined ? [] : members) {
    const levelOf = async () => (await getJson<{ level: number }>(`${url}/kv/features`)).level;
    await until("the feature level", async () => ((await levelOf()) >= (featureLevel ?? 0) ? true : null));
  }
  return { members, isLeader: program === "etcd3" ? isV3Leader : isV2Leader };
}

async function isV2Leader(url: string): Promise<boolean> {
  return (await getJson<{ clientURLs: string[] }>(`${url}/v2/members/leader`)).clientURLs.includes(url);
}

async function isV3Leader(url: string): Promise<boolean> {
  return /^etcd_server_is_leader 1$/m.test(await (await request("GET", `${url}/metrics`)).text());
}

async function startFloor(stack: AsyncDisposableStack, options: ServerOptions): Promise<Cluster> {
  const { cpus, hasTls } = options;
  const host = nextHost();
  const [port] = await freePorts(host, 1);
  const tls = hasTls ? await newTlsListener(stack) : null;
  const tlsWords = tls === null ? [] : [tls.url.port, tls.url.hostname, tls.cert, tls.key];
  const script = join(import.meta.dirname, "floor.ts");
  const command = pinned(cpus, [process.execPath, script]);
  const floor = stack.use(new ServerProcess([`${port}`, host, ...tlsWords], { command }));
  await floor.logged(/floor is ready/);
  const url = `http://${host}:${port}`;
  return { members: [{ process: floor, url, loadUrl: tls?.url.origin ?? url }], isLeader: async () => true };
}
