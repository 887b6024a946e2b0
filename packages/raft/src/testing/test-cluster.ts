// An in-memory cluster for testing a state machine. It runs real replicas in the simulator's virtual time.

import { nodeIdFromHalves } from "../codec/node-id.ts";
import { RaftError } from "../errors.ts";
import { systemClock } from "../node/index.ts";
import type { AnyMachine, ProposeOptions, Replica, ReplicatedMachine } from "../replica/index.ts";
import { withoutMessage, type Outcome } from "../replica/outcome.ts";
import type { NetworkConditions } from "../sim/index.ts";
import { HEALTHY, SimNetwork } from "../sim/sim-network.ts";
import { World } from "../sim/world.ts";
import { Role } from "../types.ts";
import { BYTES_HINT, fingerprint } from "./machine-state.ts";
import { TestMember } from "./test-member.ts";

const STEP_MS = 100;
/** The virtual time after which `wait` fails. Only a promise that depends on real time or I/O takes this long. */
const WAIT_LIMIT_MS = 600_000;
const CONVERGENCE_LIMIT_MS = 60_000;
/** The real time after which virtual time continues although a snapshot or restore is still in progress. */
const PAUSE_LIMIT_MS = 3_000;

/** Options for a `TestCluster`. */
export interface TestClusterOptions<Machine> {
  /**
   * Creates a state machine at each start of each member. A `PersistentMachine` must open the data that it has stored
   * under `name`, and any other machine must be empty. A crash calls its `Symbol.dispose` method, if it has one.
   */
  readonly machine: (name: string) => Machine;
  /** The number of members, which are named "1", "2" and so on. Default 3. */
  readonly size?: number;
  /** Determines all delays, election timeouts and lost writes. Default 1. */
  readonly seed?: number;
  /** The number of entries between snapshots. Default 10, so that short tests exercise `restore`. */
  readonly snapshotEntries?: number;
  /** If false, an exception from `apply` that is no `CommandError` only rejects its command. Default true. */
  readonly strict?: boolean;
  /**
   * Returns a machine's logical state for comparisons, as JSON or bytes, or a promise of it. Set it if equal states
   * can have different snapshots, as a database's do. Default: the snapshot.
   */
  state?(this: void, machine: Machine): unknown;
}

/**
 * A cluster with a simulated clock, network and disks. Virtual time passes only while you await one of its
 * methods, and it needs no cleanup. These methods reject if two members get different results for a command.
 */
export class TestCluster<
  Command,
  Result,
  Machine extends AnyMachine<Command, Result> = ReplicatedMachine<Command, Result>,
> {
  /** The names of the members. */
  readonly ids: readonly string[];
  readonly #seed: number;
  readonly #world = new World();
  readonly #network: SimNetwork;
  readonly #members: readonly TestMember<Command, Result, Machine>[];
  /** The first outcome of each command, by raft index. */
  readonly #outcomes = new Map<number, { readonly id: string; readonly outcome: Outcome }>();
  readonly #waiters = new Set<{ readonly deadlineMs: number; readonly reject: (error: Error) => void }>();
  readonly #options: Pick<TestClusterOptions<Machine>, "state">;
  /** The state machines' asynchronous calls. Virtual time pauses for them, because they may need real I/O. */
  readonly #work: Promise<unknown>[] = [];
  #partitioned: readonly string[] = [];
  #isRunning = false;
  /** Resolves when the calls that were last taken from `#work` have finished. */
  #finishing = Promise.resolve();

  /** Starts all members. @throws {RaftError} E_CONFIG for an invalid option. */
  constructor(options: TestClusterOptions<Machine & Pick<ReplicatedMachine<Command, Result>, "apply">>) {
    const { machine: createMachine, size = 3, seed = 1, snapshotEntries = 10 } = options;
    if (!Number.isInteger(size) || size < 1)
      throw new RaftError("E_CONFIG", "size must be a positive integer");
    this.#seed = seed;
    this.#options = options;
    this.ids = Array.from({ length: size }, (_, i) => String(i + 1));
    this.#network = new SimNetwork(this.#world, seed, { isEncoded: false, isOrdered: true });
    const bootstrap = this.ids.map((id, i) => ({ id, nodeId: nodeIdFromHalves(0, i + 1), address: id }));
    const onOutcome = this.#checkOutcome.bind(this);
    const deps = {
      world: this.#world,
      network: this.#network,
      seed,
      bootstrap,
      createMachine,
      snapshotEntries,
      onOutcome,
      strict: options.strict,
      onWork: (work: Promise<unknown>) => void this.#work.push(work),
      isReachable: (from: string, to: string) =>
        this.#member(to).running !== null &&
        this.#partitioned.includes(from) === this.#partitioned.includes(to),
    };
    this.#members = bootstrap.map((self) => new TestMember(self, deps));
    for (const member of this.#members) member.start();
  }

  /** The running member that leads in the highest term, or null. */
  get leader(): string | null {
    const replicas = this.#members.flatMap(({ running }) => running?.replica ?? []);
    const leaders = replicas.filter(({ node }) => node.role === Role.Leader);
    return leaders.toSorted((a, b) => b.node.term - a.node.term)[0]?.id ?? null;
  }

  /** Returns the state machine of a running member. A restart replaces it. */
  machine(id: string): Machine {
    return this.#member(id).expectRunning().machine;
  }

  /** Returns the replica of a running member. Pass its promises to `wait`. */
  replica(id: string): Replica<Command, Result> {
    return this.#member(id).expectRunning().replica;
  }

  /** Calls `Replica.propose` on a member. Also rejects with E_UNKNOWN if that member crashes. */
  propose(id: string, command: Command, options: ProposeOptions = {}): Promise<Result> {
    return this.wait(this.#member(id).propose(command, options));
  }

  /** Advances virtual time by `durationMs`, at most ten minutes. An election takes one to two seconds. */
  async run(durationMs: number): Promise<void> {
    await this.wait(new Promise<void>((resolve) => this.#after(durationMs, resolve)));
    // A crash cannot interrupt real I/O, which would then disturb the files of the member's next process.
    await this.#finishing;
    if (this.#work.length > 0) await this.#finishWork();
  }

  /** Advances virtual time until `promise` settles. */
  wait<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const waiter = { deadlineMs: this.#world.nowMs + WAIT_LIMIT_MS, reject };
      this.#waiters.add(waiter);
      const finish = (): boolean => this.#waiters.delete(waiter);
      promise.then(finish, finish);
      promise.then(resolve, reject);
      if (!this.#isRunning) void this.#runWhileAwaited();
    });
  }

  /** Cuts a member's power: it loses its state machine and may lose unsynced writes. */
  crash(id: string): void {
    this.#member(id).crash();
  }

  /** Starts a member from its disk, after crashing it if it is running. */
  restart(id: string): void {
    this.crash(id);
    this.#member(id).start();
  }

  /** Separates the given members from all others, replacing any earlier partition. */
  partition(ids: readonly string[]): void {
    const inside = new Set(ids.map((id) => this.#member(id)));
    this.#partitioned = [...ids];
    for (const from of this.#members) {
      for (const to of this.#members) {
        this.#network.setCut(from.self.nodeId, to.self.nodeId, inside.has(from) !== inside.has(to));
      }
    }
  }

  /** Sets the probabilities that a message is dropped, duplicated or late. Omitted ones are 0. */
  degrade(conditions: Partial<NetworkConditions>): void {
    this.#network.conditions = { ...HEALTHY, ...conditions };
  }

  /** Repairs the network and starts the crashed members. */
  heal(): void {
    this.#network.heal();
    this.#partitioned = [];
    for (const member of this.#members) member.start();
  }

  /** Heals the cluster and waits until all members have caught up. Rejects if their states differ. */
  async converge(): Promise<void> {
    this.heal();
    const replicas = this.ids.map((id) => this.replica(id));
    await this.wait(
      Promise.all(replicas.map((replica) => replica.read({ timeoutMs: CONVERGENCE_LIMIT_MS }))),
    );
    while (new Set(replicas.map(({ node }) => node.appliedIndex)).size > 1) await this.run(STEP_MS);
    await this.#finishWork();
    const states = await Promise.all(
      this.ids.map((id) => fingerprint(this.machine(id), this.#options.state)),
    );
    const other = states.findIndex((state) => state !== states[0]);
    const hint = this.#options.state === undefined ? BYTES_HINT : "";
    if (other >= 0)
      throw this.#error(`members 1 and ${other + 1} have different states after the same commands${hint}`);
  }

  #member(id: string): TestMember<Command, Result, Machine> {
    const member = this.#members[this.ids.indexOf(id)];
    if (member !== undefined) return member;
    throw new RaftError(
      "E_CONFIG",
      `${JSON.stringify(id)} is not one of the members ${JSON.stringify(this.ids)}`,
    );
  }

  #after(delayMs: number, callback: () => void): void {
    this.#world.after(delayMs, () => {
      this.#world.unsettle();
      callback();
    });
  }

  // One loop serves all concurrent waiters, so that events run one at a time.
  async #runWhileAwaited(): Promise<void> {
    const world = this.#world;
    this.#isRunning = true;
    await Promise.resolve(); // let the caller start concurrent calls at the same virtual time
    while (this.#waiters.size > 0) {
      await world.run(world.nowMs + STEP_MS, () => this.#waiters.size === 0 || this.#work.length > 0);
      if (this.#work.length > 0) await (this.#finishing = this.#finishWork());
      for (const waiter of this.#waiters) {
        if (world.violation === null && world.nowMs <= waiter.deadlineMs) continue;
        this.#waiters.delete(waiter);
        waiter.reject(
          this.#error(world.violation?.text ?? "a promise did not settle in ten virtual minutes"),
        );
      }
    }
    this.#isRunning = false;
  }

  // The replica handles a call's rejection.
  #finishWork(): Promise<void> {
    return new Promise((resolve) => {
      const cancel = systemClock.after(PAUSE_LIMIT_MS, resolve);
      void Promise.allSettled(this.#work.splice(0)).then(cancel).then(resolve);
    });
  }

  #checkOutcome(id: string, index: number, outcome: Outcome): void {
    const first = this.#outcomes.get(index);
    if (first === undefined) this.#outcomes.set(index, { id, outcome });
    else if (withoutMessage(first.outcome) !== withoutMessage(outcome)) {
      this.#world.violate(
        "determinism",
        `entry ${index} returned ${first.outcome} on member ${first.id} and ${outcome} on member ${id}: ` +
          "apply is not deterministic, or snapshot and restore lose part of the state",
      );
    }
  }

  #error(text: string): Error {
    return new Error(`${text} (seed ${this.#seed})`);
  }
}
