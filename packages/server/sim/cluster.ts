// The machines of a simulation, and the operator who adds, moves and removes members.

import { EtcdError } from "@kv/store";
import { KvError } from "../src/kv-error.ts";
import { MemberError, type Member } from "../src/server-api.ts";
import { SimNetwork } from "./environment/network.ts";
import type { World } from "./environment/world.ts";
import { Machine, type Incarnation } from "./machine.ts";
import type { Shape, Target } from "./plan.ts";
import type { RandomStream } from "./shared.ts";

const MIN_MEMBERS = 3;
const MAX_MEMBERS = 5;
/** Bounds the operator's backlog, so that the time to converge is bounded too. */
const MAX_QUEUED_CHANGES = 4;
const OPERATOR_POLL_MS = 100;
const OPERATOR_TIMEOUT_MS = 2_000;

/** All machines, including those of removed members. */
export class SimCluster {
  readonly world: World;
  readonly network: SimNetwork;
  readonly shape: Shape;
  readonly machines: Machine[] = [];
  /** The range of all clock offsets so far. */
  readonly skew = { minMs: 0, maxMs: 0 };
  readonly #random: RandomStream;
  readonly #startListeners: ((incarnation: Incarnation) => void)[] = [];
  /** The --initial-cluster of each machine that was added later. */
  readonly #joinLists = new Map<Machine, string>();
  #changes = Promise.resolve();
  #queuedCount = 0;
  #hasVersion = false;
  #isLevelRaised = false;
  /** Member lists from before this raft index are outdated. */
  #changedAtIndex: number;

  constructor(world: World, shape: Shape) {
    this.world = world;
    this.shape = shape;
    this.#changedAtIndex = shape.memberCount;
    this.network = new SimNetwork(world, shape.latencyMs);
    this.#random = world.random("operator");
    for (let i = 0; i < shape.memberCount; i++) this.#newMachine().startAfter(this.#random.below(100));
  }

  /** The machines whose removal has not been requested. */
  get members(): Machine[] {
    return this.machines.filter(({ isRemoved }) => !isRemoved);
  }

  get running(): Incarnation[] {
    return this.machines.flatMap(({ running }) => running ?? []);
  }

  get isChanging(): boolean {
    return this.#queuedCount > 0;
  }

  onStarted(listener: (incarnation: Incarnation) => void): void {
    this.#startListeners.push(listener);
  }

  /** Resolves a plan's target. Without a leader, "leader" is the first member. */
  machine(target: Target): Machine {
    const { members } = this;
    if (target !== "leader") return members[target % members.length]!;
    const leaders = this.running.filter(({ server }) => server.leader === server.id);
    return leaders.toSorted((a, b) => b.server.raftTerm - a.server.raftTerm)[0]?.machine ?? members[0]!;
  }

  /** Returns the running member that has applied the most entries. */
  mostAdvanced(): Incarnation | undefined {
    return this.running.toSorted((a, b) => b.server.raftIndex - a.server.raftIndex)[0];
  }

  setClock(machine: Machine, offsetMs: number): void {
    machine.clockOffsetMs = offsetMs;
    machine.clockSetAtMs = this.world.nowMs;
    this.skew.minMs = Math.min(this.skew.minMs, offsetMs);
    this.skew.maxMs = Math.max(this.skew.maxMs, offsetMs);
  }

  /** Adds a member, starts it and waits until it is ready. `onAdded` is called before it starts. */
  add(onAdded: (machine: Machine) => void): void {
    this.#enqueue(async () => {
      if (this.members.length >= MAX_MEMBERS) return;
      const peerUrl = `http://10.0.0.${this.machines.length + 1}:2380`;
      await this.#change(
        ({ server }) => server.addMember([peerUrl]),
        (members) => members.some(({ peerUrls }) => peerUrls.includes(peerUrl)),
      );
      this.world.count("memberAdded");
      const machine = this.#newMachine();
      this.#refreshJoinList(machine);
      onAdded(machine);
      machine.startAfter(this.#random.below(300));
      const isPublished = ({ name }: Member): boolean => name === machine.name;
      while (this.mostAdvanced()?.server.members().some(isPublished) !== true)
        await this.world.sleep(OPERATOR_POLL_MS);
    });
  }

  /** Removes a member. Its machine keeps running until it learns of the removal. */
  remove(target: Target): void {
    this.#enqueue(async () => {
      const machine = this.machine(target);
      const { id } = machine;
      if (this.members.length <= MIN_MEMBERS || id === null) return;
      machine.isRemoved = true;
      await this.#change(
        ({ server }) => server.removeMember(id),
        (members) => members.every((member) => member.id !== id),
      );
      this.world.count("memberRemoved");
    });
  }

  /** Gives a member a second peer URL. The simulated network ignores the port. */
  update(target: Target): void {
    this.#enqueue(async () => {
      const { id, peerUrl, address } = this.machine(target);
      if (id === null) return;
      await this.#change(
        ({ server }) => server.updateMember(id, [peerUrl, `http://${address}:7001`]),
        (members) => members.some((member) => member.id === id && member.peerUrls.length === 2),
      );
      this.world.count("memberUpdated");
    });
  }

  /** Asks a member once to raise the feature level. */
  raiseFeatureLevel({ running }: Machine): void {
    const raise = async ({ server, machine }: Incarnation): Promise<void> => {
      try {
        await server.raiseFeatureLevel(1);
        this.#isLevelRaised = true;
      } catch (error) {
        if (!(error instanceof KvError || error instanceof EtcdError)) throw error;
        this.world.count("levelNotRaised");
        this.world.trace(`${machine.name} did not raise the feature level: ${error.etcdCause}`);
      }
    };
    if (running?.isStopping === false) running.process.run(() => void raise(running));
  }

  /** Checks that no member has lost an acknowledged feature level. All members must have converged. */
  checkFeatureLevel(): void {
    const stale = this.members.find(({ running }) => running?.server.featureLevel !== 1);
    if (this.#isLevelRaised && stale !== undefined)
      this.world.violate("lost-write", `${stale.name} is not at feature level 1`);
  }

  #enqueue(change: () => Promise<void>): void {
    if (this.#queuedCount >= MAX_QUEUED_CHANGES) return;
    this.#queuedCount++;
    const run = async (): Promise<void> => {
      // As in etcd, a member cannot join before the cluster version is set, which then may need its vote.
      while (!this.#hasVersion) {
        await this.world.sleep(OPERATOR_POLL_MS);
        this.#hasVersion =
          this.members.filter(({ running }) => running?.server.clusterVersion).length >
          this.members.length / 2;
      }
      await change();
      this.#queuedCount--;
    };
    this.#changes = this.#changes.then(run);
  }

  /** Sends a request to random members until a member list shows the change. */
  async #change(
    request: (to: Incarnation) => Promise<unknown>,
    isDone: (members: readonly Member[]) => boolean,
  ): Promise<void> {
    let retryAtMs = 0;
    const send = async (to: Incarnation): Promise<void> => {
      try {
        await request(to);
      } catch (error) {
        if (!(error instanceof MemberError)) throw error;
        this.world.trace(`${to.machine.name} rejected a membership change: ${error.message}`);
      }
    };
    for (; ; await this.world.sleep(OPERATOR_POLL_MS)) {
      const latest = this.mostAdvanced()?.server;
      if (latest !== undefined && latest.raftIndex >= this.#changedAtIndex && isDone(latest.members())) {
        this.#changedAtIndex = latest.raftIndex;
        return;
      }
      const { running } = this;
      const to = running[this.#random.below(running.length)];
      if (to === undefined || this.world.nowMs < retryAtMs) continue;
      retryAtMs = this.world.nowMs + OPERATOR_TIMEOUT_MS;
      to.process.run(() => void send(to));
    }
  }

  #newMachine(): Machine {
    const machine = new Machine(this.machines.length, {
      network: this.network,
      options: (one) => ({ ...this.shape.options, ...this.#initialCluster(one) }),
      onStarted: (incarnation) => {
        for (const listener of this.#startListeners) listener(incarnation);
      },
    });
    this.machines.push(machine);
    return machine;
  }

  #initialCluster(machine: Machine): { initialCluster: string; initialClusterState: "new" | "existing" } {
    const initial = this.machines.slice(0, this.shape.memberCount);
    if (initial.includes(machine)) {
      const initialCluster = initial.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
      return { initialCluster, initialClusterState: "new" };
    }
    this.#refreshJoinList(machine);
    return { initialCluster: this.#joinLists.get(machine) ?? "", initialClusterState: "existing" };
  }

  #refreshJoinList(machine: Machine): void {
    const urls = (this.mostAdvanced()?.server.members() ?? []).flatMap(({ peerUrls }) => peerUrls);
    if (!urls.includes(machine.peerUrl)) return;
    const nameOf = (url: string): string | undefined =>
      this.machines.find(({ address }) => url.includes(`/${address}:`))?.name;
    this.#joinLists.set(machine, urls.map((url) => `${nameOf(url)}=${url}`).join(","));
  }
}
