// A member of a `TestCluster` across restarts. It runs a replica on the simulator's disk, network and clock.

import { messageOf } from "@kv/shared/error-message";
import type { Message } from "../message.ts";
import { unknownOutcome } from "../node/proposal.ts";
import type { MemberRecord, ProposeOptions, AnyMachine } from "../replica/index.ts";
import { type Outcome } from "../replica/outcome.ts";
import { ReplicaNode } from "../replica/replica.ts";
import { RandomStream } from "../sim/random-stream.ts";
import { NO_CHECKS } from "../sim/scenarios/invalid-join.ts";
import { SimClock } from "../sim/sim-clock.ts";
import { SimDisk } from "../sim/sim-disk.ts";
import type { Receiver, SimNetwork } from "../sim/sim-network.ts";
import type { World } from "../sim/world.ts";
import type { NodeId } from "../types.ts";
import { dispose, observed, START_TIME_MS } from "./machine-state.ts";

/** What the members of a cluster share. */
export interface TestMemberDeps<Machine> {
  readonly world: World;
  readonly network: SimNetwork;
  readonly seed: number;
  readonly bootstrap: readonly MemberRecord[];
  readonly createMachine: (name: string) => Machine;
  readonly snapshotEntries: number;
  readonly strict: boolean | undefined;
  readonly isReachable: (from: string, to: string) => boolean;
  /** Called with each asynchronous call of the state machine. */
  readonly onWork: (work: Promise<unknown>) => void;
  readonly onOutcome: (id: string, index: number, outcome: Outcome) => void;
}

/** One process run. */
interface Running<Command, Result, Machine> {
  readonly replica: ReplicaNode<Command, Result>;
  readonly machine: Machine;
  readonly clock: SimClock;
  /** Rejects the calls that are pending when the process crashes. */
  readonly callers: Set<(error: Error) => void>;
}

/** A simulated machine that runs one replica. */
export class TestMember<Command, Result, Machine extends AnyMachine<Command, Result>> implements Receiver {
  readonly self: MemberRecord;
  running: Running<Command, Result, Machine> | null = null;
  readonly #deps: TestMemberDeps<Machine>;
  readonly #random: RandomStream;
  readonly #disk: SimDisk;

  constructor(self: MemberRecord, deps: TestMemberDeps<Machine>) {
    this.self = self;
    this.#deps = deps;
    this.#random = new RandomStream(deps.seed, `node ${self.id}`);
    this.#disk = new SimDisk(
      self.nodeId,
      deps.world,
      new RandomStream(deps.seed, `disk ${self.id}`),
      NO_CHECKS,
    );
    deps.network.add(self.nodeId, this);
  }

  /** Starts a process with a new state machine, unless one is running. */
  start(): void {
    if (this.running !== null) return;
    const { world, network, bootstrap, createMachine, snapshotEntries, onOutcome } = this.#deps;
    const { strict, isReachable, onWork } = this.#deps;
    const { self } = this;
    const clock = new SimClock(world, this.#random, 1);
    const machine = createMachine(self.id);
    if ("then" in machine) throw new TypeError("the machine option must not return a promise");
    const replica = new ReplicaNode<Command, Result>(
      {
        self,
        ...(this.#disk.image.isEmpty ? { bootstrap } : {}),
        machine: observed<Command, Result>(machine, onWork),
        ...(strict === undefined ? {} : { strict }),
        onApplyError() {}, // the caller gets the error, and the cluster compares the members' outcomes
        isReachable: ({ id }) => Promise.resolve(isReachable(self.id, id)),
        memory: this.#disk.image.load(),
        stable: this.#disk.open(clock),
        transport: { send: (messages) => network.send(self.nodeId, clock.isAlive ? messages : []) },
        clock,
        wallClock: () => START_TIME_MS + world.nowMs,
        random: (n) => this.#random.below(n),
        snapshotEntries,
        onSnapshotError: (error) =>
          world.violate("snapshot", `snapshot() failed on ${self.id}: ${messageOf(error)}`),
      },
      (index, outcome) => onOutcome(self.id, index, outcome),
    );
    replica.stopped.catch((error: Error) => {
      world.violate("no-node-fails", `member ${self.id} failed: ${messageOf(error.cause ?? error)}`);
    });
    this.running = { replica, machine, clock, callers: new Set() };
  }

  /** Kills the process and loses some of its unsynced writes. */
  crash(): void {
    const { running } = this;
    if (running === null) return;
    this.running = null;
    running.clock.kill();
    this.#disk.crash();
    dispose(running.machine);
    for (const reject of running.callers) reject(unknownOutcome(`member ${this.self.id} crashed`));
  }

  /** Returns the running process. @throws if the member has crashed. */
  expectRunning(): Running<Command, Result, Machine> {
    if (this.running === null) throw new Error(`member ${this.self.id} has crashed: restart it first`);
    return this.running;
  }

  /** Like `Replica.propose`, but rejects with E_UNKNOWN if the process crashes. */
  propose(command: Command, options: ProposeOptions): Promise<Result> {
    return new Promise((resolve, reject) => {
      const { replica, callers } = this.expectRunning();
      callers.add(reject);
      void replica
        .propose(command, options)
        .then(resolve, reject)
        .finally(() => callers.delete(reject));
    });
  }

  deliver(message: Message): boolean {
    this.running?.replica.node.step(message);
    return this.running !== null;
  }

  process(): object | null {
    return this.running;
  }

  connection(): object {
    return this;
  }

  reportUnreachable(id: NodeId): void {
    this.running?.replica.node.reportUnreachable(id);
  }

  reportSnapshot(id: NodeId, delivered: boolean): void {
    this.running?.replica.node.reportSnapshot(id, delivered);
  }

  reportPeerDown(id: NodeId): void {
    this.running?.replica.node.reportPeerDown(id);
  }
}
