// Simulates the rolling upgrade of a cluster at feature level 1 or 2, under load. The old members run the source of the
// previous release.
//
// - `level-not-raised`: one upgraded member and a quorum bring every running member to level 3.
// - `states-differ`: the members of both releases report equal hashes.
// - `lost-write`: in the end, every member has each acknowledged key.

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { createServer } from "../../packages/server/src/server.ts";
import { call } from "./call.ts";
import { SimCluster } from "./cluster.ts";
import type { World } from "./environment/world.ts";
import type { Incarnation, Machine } from "./machine.ts";
import { drawShape } from "./plan.ts";
import type { RandomStream } from "./shared.ts";
import { requestOf } from "./workloads/context.ts";
import { writeOf } from "./workloads/transfers.ts";

type Release = typeof createServer;
type Server = Incarnation["server"];

const FOREVER_MS = 3_600_000;
/** Allows for a few elections, and for a proposal that times out. */
const DEADLINE_MS = 30_000;
const POLL_MS = 50;
/** Text of 128 bytes or more that is not UTF-8 changes its stored form at level 3. */
const BINARY_VALUE = "\udcff".repeat(200);

/** Loads the members' code from a checkout whose dependencies are installed. */
export async function loadRelease(directory: string): Promise<Release> {
  const url = pathToFileURL(join(directory, "packages/server/src/server.ts"));
  const loaded: { createServer: Release } = await import(url.href);
  return loaded.createServer;
}

/** One cluster with its operator and its clients. */
export class RollingUpgrade {
  readonly #world: World;
  readonly #random: RandomStream;
  readonly #cluster: SimCluster;
  readonly #previous: Release;
  /** The acknowledged keys. Each is written once, with its path as its value. */
  readonly #acknowledged: string[] = [];
  readonly #writes: Promise<unknown>[] = [];
  #isLoaded = true;

  constructor(world: World, seed: number, previous: Release) {
    const shape = drawShape(world.random("shape"), seed);
    const options = { ...shape.options, featureLevel: seed % 3 === 0 ? 2 : 1 } as const;
    this.#world = world;
    this.#random = world.random("rolling upgrade");
    this.#cluster = new SimCluster(world, { ...shape, options }, null);
    this.#previous = previous;
  }

  async run(): Promise<void> {
    const [world, random, { founders, operator, shape }] = [this.#world, this.#random, this.#cluster];
    for (const machine of founders) machine.release = this.#previous;
    operator.start(founders);
    await this.#until(() => founders.every((one) => isAt(one, shape.options.featureLevel)));
    void this.#load();
    await world.sleep(random.between(200, 3_000));

    const first = this.#cluster.machine(random.below(founders.length));
    const others = founders.filter((one) => one !== first);
    await this.#upgradeFirst(first, random.chance(0.5) ? others[random.below(others.length)] : undefined);
    await this.#compareStates();
    if (random.chance(0.3)) {
      await this.#install(first, this.#previous);
      world.count("rolledBack");
      await this.#compareStates();
      others.push(first);
    }
    for (const machine of others) await this.#install(machine, createServer);

    this.#isLoaded = false;
    // The comparison makes every member apply the writes that have ended before it.
    await Promise.all(this.#writes);
    await this.#compareStates();
    if (this.#acknowledged.length === 0) world.violate("lost-write", "no write was acknowledged");
    for (const { name, running } of founders) {
      const lost = this.#acknowledged.find((path) => running?.server.peek(path) !== path);
      if (lost !== undefined) world.violate("lost-write", `${name} lacks ${lost}`);
    }
  }

  /** Upgrades one member while another one may be down, and waits until all members are at level 3. */
  async #upgradeFirst(first: Machine, down: Machine | undefined): Promise<void> {
    const [world, random, cluster] = [this.#world, this.#random, this.#cluster];
    down?.crash(random.chance(0.5), FOREVER_MS);
    const up = cluster.founders.filter((one) => one !== down);
    const old = first.running;
    const installing = this.#install(first, createServer);
    if (random.chance(0.4)) {
      // The crash falls near the new member's first proposals.
      await this.#until(() => first.running !== null && first.running !== old);
      await world.sleep(random.below(random.pick([30, 300, 1_500])));
      up[random.below(up.length)]!.crash(random.chance(0.5), random.between(10, 1_000));
    }
    await installing;
    await this.#until(() => up.every((one) => isAt(one, 3)));
    if (cluster.machine("leader") !== first) world.count("raisedUnderOldLeader");
    if (down === undefined) return;
    world.count("raisedWithMemberDown");
    await world.sleep(random.below(3_000));
    if (random.chance(0.5)) down.release = createServer;
    down.startAfter(0);
    await this.#until(() => isAt(down, 3));
  }

  /** Restarts a member with another release, and waits until it serves at level 3. */
  async #install(machine: Machine, release: Release): Promise<void> {
    const [random, { running: stopped }] = [this.#random, machine];
    const downMs = random.between(10, 1_000);
    machine.release = release;
    if (random.chance(0.5)) machine.stop(downMs);
    else machine.crash(random.chance(0.5), downMs);
    await this.#until(() => machine.running !== stopped && isAt(machine, 3));
  }

  async #compareStates(): Promise<void> {
    const world = this.#world;
    for (const deadlineMs = world.nowMs + DEADLINE_MS; world.nowMs < deadlineMs; await world.sleep(POLL_MS)) {
      const report = await this.#attempt((server) => server.maintenance.verifyState());
      if (report === null || Object.values(report.members).includes(null)) continue;
      if (!report.equal) world.violate("states-differ", JSON.stringify(report));
      return world.count("statesCompared");
    }
    world.violate("states-differ", "a member reports no hash");
  }

  async #load(): Promise<void> {
    for (let count = 0; ; count++) {
      if (!this.#isLoaded) return;
      this.#writes.push(this.#attempt((server) => this.#write(server, count)));
      await this.#world.sleep(this.#random.below(80));
    }
  }

  /** Sends one write of a kind whose effect depends on the level, or whose key must survive. */
  async #write(server: Server, count: number): Promise<void> {
    const random = this.#random;
    const [path, scratch] = [`/1/kept/${count}`, `/1/scratch/${random.below(3)}`];
    const below = `${scratch}/${random.pick(["a", "b", "~value"])}`;
    const commit = (...writes: ReturnType<typeof writeOf>[]) =>
      server.txn.commit({ checks: [], reads: [], writes });
    switch (random.pick(["put", "txn", "lease", "overwrite", "binary", "delete"] as const)) {
      case "put":
        await server.do(requestOf("PUT", path, { val: path }));
        return void this.#acknowledged.push(path);
      case "txn":
        await commit(writeOf(path, path), writeOf(below, path));
        return void this.#acknowledged.push(path);
      case "lease":
        return void (await commit(writeOf(below, path, (await server.leases.grant(1, null)).id)));
      case "overwrite":
        return void (await server.do(requestOf("PUT", below, { val: path })));
      case "binary":
        return void (await server.do(requestOf("PUT", below, { val: BINARY_VALUE })));
      case "delete":
        return void (await server.do(requestOf("DELETE", scratch, { dir: true, recursive: true })));
    }
  }

  /** Sends a request to a random member. Resolves with null if it fails as a client must expect. */
  async #attempt<T>(request: (server: Server) => Promise<T>): Promise<T | null> {
    const serving = this.#cluster.running.filter(({ isStopping }) => !isStopping);
    const member = serving[this.#random.below(serving.length || 1)];
    try {
      return member === undefined ? null : await call(member, request);
    } catch (error) {
      // Each release has its own error classes.
      if (error instanceof Error && "errorCode" in error) return null;
      throw error;
    }
  }

  async #until(isMet: () => boolean): Promise<void> {
    const world = this.#world;
    for (const deadlineMs = world.nowMs + DEADLINE_MS; !isMet(); await world.sleep(POLL_MS))
      if (world.nowMs > deadlineMs) {
        const levels = this.#cluster.founders.map(({ running }) => running?.server.featureLevel ?? "down");
        world.violate("level-not-raised", `the members are at ${levels.join(", ")}`);
      }
  }
}

function isAt({ running }: Machine, level: number | undefined): boolean {
  return running?.server.readiness.isReady === true && running.server.featureLevel === level;
}
