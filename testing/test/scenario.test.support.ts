// Scripted scenarios on the simulator's virtual clock, disk and network. Nothing restarts a member but the script.

import type { HttpHandler } from "@kv/rafthttp";
import { SimDisk } from "../sim/environment/disk.ts";
import { SimNetwork, type Host } from "../sim/environment/network.ts";
import { peerNetwork } from "../sim/environment/peer-http.ts";
import { SimProcess } from "../sim/environment/process.ts";
import { World } from "../sim/environment/world.ts";
import type { ServerConfig } from "../../packages/server/src/config/config.ts";
import { newRequest } from "../../packages/server/src/entries/v2/request.ts";
import { rememberingLogger } from "../../packages/server/test/support/server.ts";
import { createServer, type EtcdServer } from "../../packages/server/src/server.ts";

const DEADLINE_MS = 60_000;

/** A machine that a test starts, kills and wipes. */
class ScriptedHost implements Host {
  readonly name: string;
  readonly address: string;
  readonly isPoweredOn = true;
  readonly clockOffsetMs = 0;
  listener: { readonly process: SimProcess; handler: HttpHandler } | null = null;
  disk: SimDisk;
  server: EtcdServer | null = null;
  /** The error with which the last process exited, and its log output. */
  error: unknown = null;
  lines: string[] = [];
  readonly #network: SimNetwork;
  readonly #random: ReturnType<World["random"]>;

  constructor(name: string, network: SimNetwork) {
    this.name = name;
    this.address = `10.0.0.${network.hosts.size + 1}`;
    this.#network = network;
    this.#random = network.world.random(name);
    this.disk = new SimDisk(network.world, this.#random);
    network.hosts.set(this.address, this);
  }

  get peerUrl(): string {
    return `http://${this.address}:2380`;
  }

  get isVoter(): boolean {
    return this.server?.isHealthy() === true && !this.server.learners().includes(this.server.id);
  }

  start(options: Partial<ServerConfig>): void {
    const process = new SimProcess(this.#network.world, this);
    this.error = null;
    this.lines = [];
    this.#run(process, options).catch((error: unknown) => {
      this.error = error;
      this.kill();
    });
  }

  kill(): void {
    const process = this.listener?.process;
    this.listener = this.server = null;
    process?.exit();
  }

  wipe(): void {
    this.kill();
    this.disk = new SimDisk(this.#network.world, this.#random);
  }

  /** Removes a file from the data directory. */
  killAndRemove(name: string): Promise<void> {
    this.kill();
    return this.disk.mount(new SimProcess(this.#network.world, this)).remove(`/data/${name}`);
  }

  hasLogged(text: string): boolean {
    return this.lines.some((line) => line.includes(text));
  }

  async write(value: string): Promise<void> {
    if (this.server === null) throw new Error(`${this.name} is down`);
    await this.server.do({ ...newRequest("PUT", "/1/key"), val: value });
  }

  read(): string | null {
    return this.server?.peek("/1/key") ?? null;
  }

  async #run(process: SimProcess, options: Partial<ServerConfig>): Promise<void> {
    const first = Promise.withResolvers<HttpHandler>();
    const handler: HttpHandler = async (request) => (await first.promise)(request);
    const listener = (this.listener = { process, handler });
    const serve = (next: HttpHandler): void => first.resolve((listener.handler = next));
    const network = peerNetwork({ network: this.#network, host: this, process, onPost() {} });
    const server = await createServer(
      {
        name: this.name,
        dataDir: "/data",
        initialAdvertisePeerUrls: [this.peerUrl],
        peerNetwork: network,
        ...options,
      },
      {
        clock: process,
        fileSystem: this.disk.mount(process),
        random: (n) => this.#random.below(n),
        logger: rememberingLogger(this.lines),
        onWaiting: serve,
      },
    );
    if (!process.isAlive) return;
    this.server = server;
    serve(server.peerHandler);
    await server.stopped;
  }
}

export interface Scenario extends Record<"a" | "b" | "c" | "d", ScriptedHost> {
  readonly sleep: (delayMs: number) => Promise<void>;
  readonly until: (condition: () => boolean) => Promise<void>;
  readonly isolate: (host: ScriptedHost, peers: readonly ScriptedHost[]) => void;
  /** Keeps `host` from connecting to `peer` for a while. Connections in the other direction still work. */
  readonly blockDials: (host: ScriptedHost, peer: ScriptedHost, durationMs: number) => void;
  /** Starts the hosts that are down, and waits until all are healthy voters. */
  readonly run: (hosts: readonly ScriptedHost[], options: Partial<ServerConfig>) => Promise<void>;
}

/** Runs `script` in virtual time. */
export async function scenario(script: (scenario: Scenario) => Promise<void>, seed = 1): Promise<void> {
  const world = new World(seed, null);
  const network = new SimNetwork(world, 2);
  const host = (name: string) => new ScriptedHost(name, network);
  const all = { a: host("a"), b: host("b"), c: host("c"), d: host("d") };
  const until: Scenario["until"] = async (condition) => {
    for (const endMs = world.nowMs + DEADLINE_MS; !condition(); await world.sleep(2)) {
      if (world.nowMs < endMs) continue;
      const output = Object.values(all).map(({ name, lines, error }) => [
        name,
        ...lines.slice(-4),
        String(error),
      ]);
      throw new Error(`timed out:\n${output.flat().join("\n")}`);
    }
  };
  const run: Scenario["run"] = (hosts, options) => {
    for (const one of hosts) if (one.listener === null) one.start(options);
    return until(() => hosts.every((one) => one.isVoter));
  };
  const isolate: Scenario["isolate"] = (to, peers) => {
    for (const from of peers) network.block({ kind: "packets", from, to }, DEADLINE_MS);
  };
  const blockDials: Scenario["blockDials"] = (from, to, durationMs) =>
    network.block({ kind: "dials", from, to }, durationMs);
  let result = Promise.resolve();
  await world.run(async () => {
    result = script({ ...all, until, run, isolate, blockDials, sleep: (delayMs) => world.sleep(delayMs) });
    await Promise.allSettled([result]);
  });
  if (world.violation !== null) throw new Error(world.violation.text);
  await result;
}

/** Returns the options for an initial cluster state and a member list. */
export function listing(
  initialClusterState: ServerConfig["initialClusterState"],
  hosts: readonly ScriptedHost[],
): Partial<ServerConfig> {
  const initialCluster = hosts.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  return { initialClusterState, initialCluster, featureLevel: 3 };
}
