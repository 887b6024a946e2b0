// The operator, who adds, replaces, moves and removes members, one change at a time. With the state `auto`, the
// operator adds a member only by starting its machine, and replaces none.

import { EtcdError } from "@kv/store";
import { KvError } from "../../packages/server/src/errors/kv-error.ts";
import { MemberError, type Member } from "../../packages/server/src/api/server-api.ts";
import type { SimCluster } from "./cluster.ts";
import type { World } from "./environment/world.ts";
import type { Incarnation, Machine } from "./machine.ts";
import type { Target } from "./plan.ts";
import type { RandomStream } from "./shared.ts";

const MIN_MEMBERS = 3;
const MAX_MEMBERS = 5;
/** Bounds the operator's backlog, so that the time to converge is bounded too. */
const MAX_QUEUED_CHANGES = 4;
const OPERATOR_POLL_MS = 100;
const OPERATOR_TIMEOUT_MS = 2_000;

/** Changes the membership of one cluster. */
export class Operator {
  readonly #cluster: SimCluster;
  readonly #world: World;
  readonly #random: RandomStream;
  #changes = Promise.resolve();
  #queuedCount = 0;
  #replacementCount = 0;
  /** The highest feature level that a member has acknowledged. */
  #raisedLevel = 0;
  #hasRequestedLevel = false;
  /** Member lists from before this raft index are outdated. */
  #changedAtIndex: number;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#world = cluster.world;
    this.#random = cluster.random("operator");
    this.#changedAtIndex = cluster.shape.memberCount;
  }

  get isChanging(): boolean {
    return this.#queuedCount > 0;
  }

  /** Whether a change other than a replacement is pending. */
  get isResizing(): boolean {
    return this.#queuedCount > this.#replacementCount;
  }

  /** Starts machines in a random order. */
  start(machines: readonly Machine[]): void {
    for (const machine of machines) machine.startAfter(this.#random.below(this.#cluster.shape.startSpreadMs));
  }

  /** Adds a member, starts it and waits until it is ready. `onAdded` is called before it starts. */
  add(onAdded: (machine: Machine) => void): void {
    const cluster = this.#cluster;
    if (cluster.isAuto) {
      if (cluster.members.length >= MAX_MEMBERS) return;
      const machine = cluster.newMachine();
      onAdded(machine);
      return this.start([machine]);
    }
    this.#maybeEnqueue(async () => {
      if (cluster.members.length >= MAX_MEMBERS) return;
      await this.#addMember(`http://10.0.0.${cluster.machines.length + 1}:2380`);
      const machine = cluster.newMachine();
      onAdded(machine);
      await this.#join(machine);
    });
  }

  /** Starts a machine with the state `new` without adding it, and corrects that mistake after `durationMs`. */
  startUnadded(durationMs: number): void {
    const cluster = this.#cluster;
    this.#maybeEnqueue(async () => {
      if (cluster.members.length >= MAX_MEMBERS) return;
      const machine = cluster.newMachine();
      machine.isStray = true;
      machine.startAfter(0);
      await this.#world.sleep(durationMs);
      await this.#addAgain(machine);
    });
  }

  /** After `delayMs`, removes the member that ran on a machine, if any, and adds the machine with an empty disk. */
  replace(machine: Machine, delayMs: number): void {
    const { id } = machine;
    const due = this.#world.sleep(delayMs);
    machine.isStray = true;
    this.#replacementCount++;
    this.#enqueue(async () => {
      await due;
      if (id !== null) await this.#removeMember(id);
      await this.#addAgain(machine);
      this.#replacementCount--;
    });
  }

  /** Removes a member. Its machine keeps running until it learns of the removal. */
  remove(target: Target): void {
    this.#maybeEnqueue(async () => {
      const machine = this.#cluster.machine(target);
      const { id } = machine;
      if (this.#cluster.members.length <= MIN_MEMBERS || id === null) return;
      // Scaling down keeps the listed members, and starts from a healthy cluster.
      const { isAuto, founders, members } = this.#cluster;
      if (isAuto && (founders.includes(machine) || !members.every(({ hasData }) => hasData))) return;
      machine.isRemoved = true;
      await this.#removeMember(id);
      machine.isRetired = true;
    });
  }

  /** Gives a member a second peer URL. The simulated network ignores the port. */
  update(target: Target): void {
    this.#maybeEnqueue(async () => {
      const { id, peerUrl, address } = this.#cluster.machine(target);
      if (id === null) return;
      await this.#change(
        ({ server }) => server.updateMember(id, [peerUrl, `http://${address}:7001`]),
        (members) => members.some((member) => member.id === id && member.peerUrls.length === 2),
      );
      this.#world.count("memberUpdated");
    });
  }

  /** Asks a member once to raise the feature level: to 3 the first time, and then to 4. */
  raiseFeatureLevel({ running }: Machine): void {
    const level = this.#hasRequestedLevel ? 4 : 3;
    this.#hasRequestedLevel = true;
    const raise = async ({ server, machine }: Incarnation): Promise<void> => {
      try {
        await server.raiseFeatureLevel(level);
        this.#raisedLevel = Math.max(this.#raisedLevel, level);
      } catch (error) {
        if (!(error instanceof KvError || error instanceof EtcdError)) throw error;
        this.#world.count("levelNotRaised");
        this.#world.trace(`${machine.name} did not raise the feature level: ${error.etcdCause}`);
      }
    };
    if (running?.isStopping === false) running.process.run(() => void raise(running));
  }

  /** Checks that no member has lost an acknowledged feature level. All members must have converged. */
  checkFeatureLevel(): void {
    const level = this.#raisedLevel;
    const stale = this.#cluster.members.find(({ running }) => (running?.server.featureLevel ?? 0) < level);
    if (stale !== undefined)
      this.#world.violate("lost-write", `${stale.name} is below feature level ${level}`);
  }

  async #addAgain(machine: Machine): Promise<void> {
    machine.isDisabled = true;
    machine.loseDisk(0);
    await this.#addMember(machine.peerUrl);
    machine.isDisabled = machine.isStray = false;
    await this.#join(machine);
  }

  async #addMember(peerUrl: string): Promise<void> {
    await this.#change(
      ({ server }) => server.addMember([peerUrl]),
      (members) => members.some(({ peerUrls }) => peerUrls.includes(peerUrl)),
    );
    this.#world.count("memberAdded");
  }

  async #removeMember(id: Member["id"]): Promise<void> {
    await this.#change(
      ({ server }) => server.removeMember(id),
      (members) => members.every((member) => member.id !== id),
    );
    this.#world.count("memberRemoved");
  }

  async #join(machine: Machine): Promise<void> {
    this.#cluster.refreshJoinList(machine);
    machine.startAfter(this.#random.below(300));
    const isPublished = ({ name }: Member): boolean => name === machine.name;
    while (this.#currentMembers()?.some(isPublished) !== true) await this.#world.sleep(OPERATOR_POLL_MS);
  }

  /** Returns a member list that includes the previous change, if a running member has one. */
  #currentMembers(): readonly Member[] | null {
    const latest = this.#cluster.mostAdvanced()?.server;
    return latest !== undefined && latest.raftIndex >= this.#changedAtIndex ? latest.members() : null;
  }

  #maybeEnqueue(change: () => Promise<void>): void {
    if (this.#queuedCount < MAX_QUEUED_CHANGES) this.#enqueue(change);
  }

  #enqueue(change: () => Promise<void>): void {
    this.#queuedCount++;
    const run = async (): Promise<void> => {
      // A recovered member lists the previous members until it has replayed its WAL.
      while (this.#cluster.generation > 0 && this.#cluster.firstReady === null)
        await this.#world.sleep(OPERATOR_POLL_MS);
      this.#changedAtIndex = Math.max(this.#changedAtIndex, this.#cluster.firstReady?.raftIndex ?? 0);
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
        this.#world.trace(`${to.machine.name} rejected a membership change: ${error.message}`);
      }
    };
    for (; ; await this.#world.sleep(OPERATOR_POLL_MS)) {
      const members = this.#currentMembers();
      if (members !== null && isDone(members)) {
        this.#changedAtIndex = this.#cluster.mostAdvanced()!.server.raftIndex;
        return;
      }
      const { running } = this.#cluster;
      const to = running[this.#random.below(running.length)];
      if (to === undefined || this.#world.nowMs < retryAtMs) continue;
      retryAtMs = this.#world.nowMs + OPERATOR_TIMEOUT_MS;
      to.process.run(() => void send(to));
    }
  }
}
