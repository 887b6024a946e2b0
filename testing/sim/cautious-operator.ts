// Simulates an operator who stops, removes or adds a member whenever the cluster allows it, while some disks are sick.
//
// - `operator-outage`: after each such step, the cluster still accepts a write.
// - `false-alarm`: before any disk is sick, every member counts toward quorum.
//
// The sick members are a minority and never recover, so the first invariant can fail only through the operator.

import { EtcdError } from "@kv/store";
import { MemberError } from "../../packages/server/src/api/server-api.ts";
import { quorumFaultIn } from "../../packages/server/src/cluster/quorum-fault.ts";
import { QuorumLossError, quorumOf } from "../../packages/server/src/cluster/reconfig-check.ts";
import { call } from "./call.ts";
import { SimCluster } from "./cluster.ts";
import type { World } from "./environment/world.ts";
import type { Incarnation, Machine } from "./machine.ts";
import { drawShape } from "./plan.ts";
import type { RandomStream } from "./shared.ts";
import { requestOf } from "./workloads/context.ts";

const FOREVER_MS = 3_600_000;
/** A disk shows its sickness only at a save, which an idle cluster makes every 500 ms. A result is cached for 1 s. */
const NOTICED_WITHIN_MS = 1_200;
/** Allows for several elections that wait for a slow disk. */
const WRITABLE_WITHIN_MS = 60_000;
const SLOW_FSYNC_MS = [300, 1_500] as const;
const POLL_MS = 100;
const STEP_COUNT = 4;

/** One cluster with its operator. */
export class CautiousOperator {
  readonly #world: World;
  readonly #random: RandomStream;
  readonly #cluster: SimCluster;
  /** The members that the operator has added. They never start. */
  #addedCount = 0;

  constructor(world: World, seed: number) {
    const random = world.random("cautious operator");
    const shape = drawShape(world.random("shape"), seed);
    const options = { ...shape.options, featureLevel: 3 } as const;
    this.#world = world;
    this.#random = random;
    this.#cluster = new SimCluster(
      world,
      { ...shape, memberCount: random.pick([3, 3, 4, 5, 5]), options },
      null,
    );
  }

  async run(): Promise<void> {
    const [world, random, cluster] = [this.#world, this.#random, this.#cluster];
    cluster.operator.start(cluster.founders);
    while (!cluster.founders.every(isReady)) await world.sleep(POLL_MS);
    const faults = await call(this.#anyRunning(), (server) => server.quorumFaults());
    const reasons = [...(faults?.values() ?? [])].filter((fault) => fault !== null);
    if (reasons.length > 0) world.violate("false-alarm", `a healthy member is judged as ${reasons.join()}`);

    this.#sickenMinority();
    await world.sleep(NOTICED_WITHIN_MS + random.pick([0, random.below(6_000)]));
    for (let count = 0; count < STEP_COUNT; count++) {
      const step = await this.#tryStep();
      if (step === null) continue;
      world.record(`the operator ${step}`);
      await this.#checkWritable(step);
      await world.sleep(NOTICED_WITHIN_MS);
    }
  }

  #sickenMinority(): void {
    const [world, random, cluster] = [this.#world, this.#random, this.#cluster];
    const { length } = cluster.founders;
    const leader = cluster.machine("leader");
    for (let count = length - quorumOf(length); count > 0; count--) {
      const machine = random.chance(0.4) ? leader : cluster.machine(random.below(length));
      const kind = random.chance(0.8) ? "hungDisk" : "slowDisk";
      if (kind === "hungDisk") machine.disk.hang(FOREVER_MS);
      else machine.disk.slowDown(FOREVER_MS, random.pick(SLOW_FSYNC_MS));
      world.count(kind);
      if (machine === leader) world.count("leaderSickened");
      world.record(`${machine.name} gets a ${kind}`);
    }
  }

  /** Asks a random member for one step. Returns its description, or null if it was denied. */
  async #tryStep(): Promise<string | null> {
    const [asked, { machine: target }] = [this.#anyRunning(), this.#anyRunning()];
    const kind = this.#random.pick(["stop", "stop", "removal", "removal", "addition"] as const);
    const isAllowed = await (kind === "stop"
      ? this.#maybeStop(asked, target)
      : kind === "removal"
        ? this.#maybeRemove(asked, target)
        : this.#maybeAdd(asked));
    this.#world.count(`${kind}${isAllowed ? "Allowed" : "Denied"}`);
    if (!isAllowed) return null;
    return `made a ${kind}${kind === "addition" ? "" : ` of ${target.name}`} with ${asked.machine.name}'s consent`;
  }

  async #maybeStop(asked: Incarnation, target: Machine): Promise<boolean> {
    const faults = await call(asked, (server) => server.quorumFaults());
    if (faults === null) return false;
    const voters = this.#cluster.mostAdvanced()!.server.members();
    const left = voters.filter(({ id }) => id !== target.id && quorumFaultIn(faults, id) === null);
    if (left.length < quorumOf(voters.length)) return false;
    if (this.#random.chance(0.5)) target.stop(FOREVER_MS);
    else target.crash(this.#random.chance(0.5), FOREVER_MS);
    return true;
  }

  async #maybeRemove(asked: Incarnation, target: Machine): Promise<boolean> {
    const wasRemoved = target.isRemoved;
    target.isRemoved = target.isRetired = true;
    const isAllowed = await mayHaveChanged(asked, (server) => server.removeMember(target.id!));
    target.isRemoved = target.isRetired = isAllowed || wasRemoved;
    return isAllowed;
  }

  #maybeAdd(asked: Incarnation): Promise<boolean> {
    // A single member may grow, although it then needs the new one.
    if (this.#cluster.members.length <= 1) return Promise.resolve(false);
    const urls = [`http://10.0.1.${++this.#addedCount}:2380`];
    const isEtcd3 = this.#random.chance(0.3);
    return mayHaveChanged(asked, (server) => server.addMember(urls, { etcd3Checks: isEtcd3 }));
  }

  async #checkWritable(step: string): Promise<void> {
    const world = this.#world;
    const deadlineMs = world.nowMs + WRITABLE_WITHIN_MS;
    // A graceful shutdown and a removed member keep the quorum for a moment.
    await world.sleep(2 * this.#cluster.shape.options.electionMs);
    let isWritten = false;
    const write = async (server: Incarnation["server"]): Promise<void> => {
      try {
        await server.do(requestOf("PUT", "/1/probe"));
        isWritten = true;
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
      }
    };
    for (;;) {
      for (const member of this.#serving()) void call(member, write);
      await world.sleep(5 * POLL_MS);
      if (isWritten) return;
      if (world.nowMs > deadlineMs)
        world.violate("operator-outage", `writes stopped after the operator ${step}`);
    }
  }

  #serving(): Incarnation[] {
    return this.#cluster.running.filter(({ isStopping }) => !isStopping);
  }

  #anyRunning(): Incarnation {
    const serving = this.#serving();
    return serving[this.#random.below(serving.length)]!;
  }
}

function isReady({ running }: Machine): boolean {
  return running?.server.isHealthy() === true && running.server.featureLevel >= 3;
}

/** Requests a membership change. Returns false if the guard has rejected it. */
async function mayHaveChanged(
  asked: Incarnation,
  request: (server: Incarnation["server"]) => Promise<unknown>,
): Promise<boolean> {
  try {
    await call(asked, request);
    return true;
  } catch (error) {
    if (!(error instanceof MemberError)) throw error;
    return !(error instanceof QuorumLossError);
  }
}
