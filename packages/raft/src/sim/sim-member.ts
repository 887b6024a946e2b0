// A simulated member across restarts. It runs the production driver on a simulated disk, network and clock.
// Only the disk survives a restart.
//
//   start ─► incarnation (node, machine, clock) ─► crash, disk failure or removal ─► start …

import type { BootstrapPeer } from "../bootstrap.ts";
import { isMember } from "../conf-change.ts";
import { isKnownToEtcd2, Message, MessageType } from "../message.ts";
import {
  runNode,
  type AsyncNodeOptions,
  type NodeOptions,
  type RaftNode,
  type Transport,
} from "../node/index.ts";
import type { TraceEvent } from "../trace.ts";
import { EMPTY_CONF_STATE, Role, type ConfState, type Entry, type NodeId } from "../types.ts";
import type { Command } from "./command.ts";
import { PeerKinds, type Implementation } from "./peer-kinds.ts";
import { isInvalidJoinError, type Checks } from "./scenarios/invalid-join.ts";
import { TICK_MS, type ClusterShape } from "./profile.ts";
import { RandomStream } from "./random-stream.ts";
import { RegisterMachine } from "./register-machine.ts";
import { SimClock } from "./sim-clock.ts";
import { SlowMachine } from "./slow-machine.ts";
import { DISK_FAILURE, SimDisk } from "./sim-disk.ts";
import type { Receiver, SimNetwork } from "./sim-network.ts";
import type { World } from "./world.ts";

/** Delay before a process restarts after a disk failure. */
const RESTART_MS = 500;

/** The leader resends a snapshot if it has no result after this time. */
const SNAPSHOT_TIMEOUT_MS = 400;
const NON_LEADER_TYPES: readonly MessageType[] = [MessageType.Vote, MessageType.VoteResp, MessageType.Prop];

/** Dependencies shared by all members. */
export interface MemberDeps {
  readonly world: World;
  readonly network: SimNetwork;
  readonly invariants: Checks;
  readonly seed: number;
  readonly shape: ClusterShape;
  /** Overrides a node's options before it starts. */
  readonly wrap: (parts: NodeOptions, incarnation: number) => NodeOptions;
  /** Members whose removal has been applied on any member. */
  readonly removed: Set<NodeId>;
  /** Called when a node detects its invalid join. Null for members that joined correctly. */
  readonly onInvalidJoin: ((member: SimMember) => void) | null;
  /** Called when a process exits. */
  readonly onEnd: (incarnation: Incarnation) => void;
}

/** One process run of a member. */
export interface Incarnation {
  readonly node: RaftNode;
  readonly machine: RegisterMachine;
  readonly clock: SimClock;
  readonly peers: PeerKinds;
  /** Result callbacks for the commands submitted in this process, by command ID. */
  readonly waiting: Map<number, (result: unknown) => void>;
}

/** The state that a persistent state machine keeps across a restart. */
interface PersistedState {
  readonly applied: number;
  readonly confState: ConfState;
  readonly hasRejected: boolean;
  readonly data: Uint8Array;
}

/** A member of a simulated cluster. */
export class SimMember implements Receiver {
  readonly id: NodeId;
  readonly disk: SimDisk;
  incarnation: Incarnation | null = null;
  /** The clock rate to use from the next restart. */
  clockRate = 1;
  /** The implementation to run from the next restart. */
  program: Implementation = "kv";
  readonly #deps: MemberDeps;
  readonly #bootstrap: readonly BootstrapPeer[] | null;
  readonly #random: RandomStream;
  /** Whether the member may send only messages that etcd 2.3.8 supports. */
  readonly #isForEtcd2Only: boolean;
  /** Result callbacks for this process's snapshot transfers, by recipient. */
  readonly #deliveries = new Map<NodeId, (delivered: boolean) => void>();
  #incarnationCount = 0;
  #persistedState: PersistedState | null = null;
  #role: Role = Role.Follower;
  #term = 0;
  #commit = 0;
  #applied = 0;
  #confState: ConfState = EMPTY_CONF_STATE;
  /** The peer that this member mistook for a term's leader under etcd 2.x rules. */
  #falseLeader: { readonly by: NodeId; readonly term: number } | null = null;

  /** @param bootstrap the initial member list, or null for a member that joins later. */
  constructor(id: NodeId, deps: MemberDeps, bootstrap: readonly BootstrapPeer[] | null) {
    const { world, seed, invariants, network } = deps;
    this.id = id;
    this.#deps = deps;
    this.#bootstrap = bootstrap;
    this.#random = new RandomStream(seed, `node ${id}`);
    this.#isForEtcd2Only = deps.shape.raft.compat === "etcd2" && !deps.shape.isRolling;
    this.disk = new SimDisk(id, world, new RandomStream(seed, `disk ${id}`), invariants);
    invariants.watch({ id, image: this.disk.image });
    network.add(id, this);
  }

  /** Starts the process from the disk's contents. */
  start(): void {
    if (this.incarnation !== null) return;
    const { world, shape, wrap } = this.#deps;
    const { image } = this.disk;
    const clock = new SimClock(world, this.#random, this.clockRate);
    const machine = new RegisterMachine({
      applied: (entry, command, result) => this.#onApplied(entry, command, result),
      restored: ({ meta }) => {
        this.#applied = meta.index;
        world.coverage.count("snapshotRestored");
      },
    });
    const own = this.#persistedState;
    const { confState: configured, index: snapshotIndex } = image.snapshot.meta;
    if (own !== null && own.applied >= snapshotIndex) {
      machine.load(own);
      machine.hasRejected = own.hasRejected;
      world.coverage.count("restartWithOwnState");
    }
    if (this.#incarnationCount > 0 && image.hardState.commit < image.lastIndex) {
      world.coverage.count("commitBehindAtRestart");
    }
    this.#applied = own === null ? snapshotIndex : Math.max(own.applied, snapshotIndex);
    this.#commit = 0;
    this.#term = 0;
    this.#role = Role.Follower;
    this.#falseLeader = null;
    this.#confState = own === null || own.applied < snapshotIndex ? configured : own.confState;
    const parts: NodeOptions = {
      raft: {
        ...shape.raft,
        id: this.id,
        random: (n) => this.#random.below(n),
        ...(shape.isRolling ? { mayReplyToStaleLeader: (id) => this.#mayReply(id) } : {}),
        supportsTransfer: (id) => shape.isRolling && this.incarnation?.peers.isKv(id) === true,
        trace: (event) => this.#onTrace(event),
        ...(own === null ? {} : { applied: own.applied }),
        ...(own?.hasRejected === true && own.applied >= snapshotIndex ? { confState: own.confState } : {}),
      },
      memory: image.load(),
      stable: this.disk.open(clock),
      transport: this.#transport(clock),
      snapshotTimeoutMs: SNAPSHOT_TIMEOUT_MS,
      ...this.#snapshotPolicy(machine),
      machine,
      clock,
      tickMs: TICK_MS,
      hasReaders: () => false,
      onFatal: (error) => this.#onFatal(error),
      ...(this.#bootstrap !== null && image.isEmpty ? { bootstrap: this.#bootstrap } : {}),
    };
    try {
      const node = runNode(this.#slowedDown(wrap(parts, this.#incarnationCount), clock));
      this.#incarnationCount++;
      this.incarnation = {
        node,
        machine,
        clock,
        peers: new PeerKinds(this.id, this.program),
        waiting: new Map(),
      };
      node.on("membership", (confState) => this.#onMembership(node, confState));
    } catch (error) {
      world.violate("restart", `${this.id} does not start: ${String(error)}`);
    }
  }

  /** Kills the process. */
  crash(): void {
    const { incarnation } = this;
    if (incarnation === null) return;
    incarnation.clock.kill();
    if (this.#deps.shape.isMachineDurable) {
      const { node, machine } = incarnation;
      const { appliedIndex: applied, appliedConfState: confState } = node;
      this.#persistedState = { applied, confState, hasRejected: machine.hasRejected, data: machine.encode() };
    }
    this.incarnation = null;
    this.disk.crash();
    this.#deps.onEnd(incarnation);
    if (this.#deps.shape.reportsPeerDown) this.#deps.network.processExited(this.id);
  }

  connection(): object | null {
    if (!this.#deps.shape.isRolling) return this;
    return this.incarnation?.peers.program === "kv" ? this.incarnation : null;
  }

  process(): object | null {
    return this.incarnation;
  }

  /** Handles a peer's greeting. */
  greeted({ id, incarnation: other }: SimMember): void {
    const { incarnation } = this;
    if (other === null || incarnation === null) return;
    incarnation.clock.run(() => {
      incarnation.peers.heard(id, other.peers.program);
      this.#updateCompat(incarnation);
    });
  }

  /** Whether the member's compatibility mode matches the implementations that are actually running. */
  hasCorrectCompat(members: readonly SimMember[]): boolean {
    const { incarnation } = this;
    if (incarnation === null || !this.#deps.shape.isRolling) return true;
    const real = new PeerKinds(this.id, incarnation.peers.program);
    for (const { id, program } of members) real.heard(id, program);
    return incarnation.peers.compat === real.wanted(incarnation.node.appliedConfState);
  }

  deliver(message: Message, isFresh: boolean): boolean {
    const { incarnation } = this;
    if (incarnation === null) return false;
    if (this.#deps.shape.isRolling && this.#isIgnoredBy(incarnation, message)) return true;
    // Like the real transport, drop messages from removed members. An outgoing member still votes during a
    // joint configuration.
    const isGone = incarnation.machine.isRemoved(message.from) && !isMember(this.#confState, message.from);
    if (isGone || this.#isSwitchedOff(message.from)) return true;
    if (incarnation.peers.program === "etcd2" && isFresh) this.#followHigherTerm(incarnation, message);
    incarnation.node.step(message);
    return true;
  }

  reportUnreachable(id: NodeId): void {
    const { incarnation } = this;
    incarnation?.clock.run(() => incarnation.node.reportUnreachable(id));
  }

  reportSnapshot(id: NodeId, delivered: boolean): void {
    const { incarnation } = this;
    const { snapshotReports } = this.#deps.shape;
    if (incarnation === null || snapshotReports === "none") return;
    if (snapshotReports === "call")
      incarnation.clock.run(() => incarnation.node.reportSnapshot(id, delivered));
    else incarnation.clock.run(() => this.#deliveries.get(id)?.(delivered));
  }

  reportPeerDown(id: NodeId): void {
    const { incarnation } = this;
    incarnation?.clock.run(() => incarnation.node.reportPeerDown(id));
  }

  /**
   * Whether an etcd 2.3.8 member would ignore the message as stale. Reports a violation if it cannot parse
   * it.
   */
  #isIgnoredBy({ node, peers }: Incarnation, message: Message): boolean {
    const { world } = this.#deps;
    if (peers.program === "kv") {
      if (message.type === MessageType.PreVote && peers.compat === "etcd2") {
        world.coverage.count("preVoteAtEtcd2Rules");
      }
      return false;
    }
    if (!isKnownToEtcd2(message.type)) {
      world.violate("unread-by-etcd2", `${this.id} gets a message of type ${message.type}`);
    }
    return message.term !== 0 && message.term < node.term;
  }

  /**
   * Emulates etcd 2.x, which treats any higher-term message other than a vote request as coming from a
   * leader. Vote responses are excluded too: etcd 2.x persists its term before campaigning, so it never
   * receives one with a higher term.
   */
  #followHigherTerm({ node }: Incarnation, { type, from, term }: Message): void {
    if (term <= node.term || NON_LEADER_TYPES.includes(type)) return;
    if (!this.#deps.invariants.hasLedSince(from, term)) this.#falseLeader = { by: from, term };
    node.step(new Message(MessageType.Heartbeat, this.id, from, term));
  }

  // A peer's capabilities are known as soon as its connection is open.
  #mayReply(staleLeader: NodeId): boolean {
    const { world, network } = this.#deps;
    const peers = this.incarnation?.peers;
    if (peers?.program === "kv" && peers.isKv(staleLeader) && network.isKv(staleLeader)) return true;
    world.coverage.count("formerLeaderUnanswered");
    return false;
  }

  #updateCompat({ peers, node }: Incarnation): void {
    if (!this.#deps.shape.isRolling || !peers.decide(node.appliedConfState)) return;
    this.#deps.world.coverage.count(peers.compat === "modern" ? "profileToModern" : "profileToEtcd2");
    node.setCompat(peers.compat);
  }

  // Without pre-vote and leases, a removed member that keeps running disrupts a newly added member's term
  // indefinitely. In that case, assume that the operator shuts it down.
  #isSwitchedOff(id: NodeId): boolean {
    const { removed, shape } = this.#deps;
    const { compat, preVote, checkQuorum } = shape.raft;
    const isHarmless = compat === "modern" && preVote === true && checkQuorum === true;
    return !isHarmless && removed.has(id);
  }

  #transport(clock: SimClock): Transport {
    const send = (messages: readonly Message[]): void => this.#send(clock, messages);
    if (this.#deps.shape.snapshotReports !== "promise") return { send };
    this.#deliveries.clear();
    return {
      send,
      sendSnapshot: (message) =>
        new Promise((resolve, reject) => {
          this.#deliveries.set(message.to, (delivered) =>
            delivered ? resolve() : reject(new Error("lost")),
          );
          send([message]);
        }),
    };
  }

  #snapshotPolicy(machine: RegisterMachine): Pick<NodeOptions, "snapshots"> {
    const { world, shape } = this.#deps;
    if (shape.snapshotEntries === null) return {};
    const take = (): Uint8Array => {
      world.coverage.count("snapshotByPolicy");
      return machine.encode();
    };
    const onError = (error: unknown): void => world.violate("snapshots", String(error));
    return {
      snapshots: { take, onError, everyEntries: shape.snapshotEntries, keepEntries: 0, keepBytes: 1_600 },
    };
  }

  #slowedDown(parts: NodeOptions, clock: SimClock): NodeOptions | AsyncNodeOptions {
    const { machineMs } = this.#deps.shape;
    if (machineMs === 0) return parts;
    return { ...parts, machine: new SlowMachine(parts.machine, clock, this.#random, machineMs) };
  }

  #send(clock: SimClock, messages: readonly Message[]): void {
    const { world, invariants, network } = this.#deps;
    if (!clock.isAlive) return;
    for (const message of messages) {
      invariants.sent(this.id, message);
      this.#checkRecipient(message);
      if (this.#isForEtcd2Only && (!isKnownToEtcd2(message.type) || message.context !== null)) {
        world.violate("unread-by-etcd2", `${this.id} sends a message of type ${message.type}`);
      }
    }
    network.send(this.id, messages);
  }

  #checkRecipient({ type, to }: Message): void {
    if (type !== MessageType.Prop || this.#falseLeader === null || to !== this.#falseLeader.by) return;
    const { world, invariants } = this.#deps;
    if (invariants.hasLedSince(to, this.#falseLeader.term)) return;
    world.violate("write-into-void", `${this.id} sends writes to ${to}, which is not the leader`);
  }

  #onApplied(entry: Entry, command: Command | null, result: unknown): void {
    const { world, invariants } = this.#deps;
    if (entry.index !== this.#applied + 1) {
      world.violate("applied-in-order", `${this.id} applies ${entry.index} after ${this.#applied}`);
    }
    this.#applied = entry.index;
    invariants.applied(this.id, entry);
    if (command === null || result === null) return;
    this.incarnation?.waiting.get(command.id)?.(result);
  }

  #onMembership(node: RaftNode, confState: ConfState): void {
    const { world, invariants } = this.#deps;
    invariants.configured(this.id, node.appliedIndex, confState);
    if (this.incarnation !== null) this.#updateCompat(this.incarnation);
    const isRemoved = this.incarnation?.machine.isRemoved(this.id) ?? false;
    // Like the server, exit after applying this member's removal.
    if (isRemoved && !isMember(confState, this.id)) world.after(TICK_MS, () => this.crash());
  }

  // An injected disk failure is expected. Any other node failure is a violation.
  #onFatal(error: Error): void {
    const { world } = this.#deps;
    const { onInvalidJoin } = this.#deps;
    if (onInvalidJoin !== null && isInvalidJoinError(error)) {
      world.after(0, () => onInvalidJoin(this));
      return;
    }
    const cause = error.cause instanceof Error ? error.cause.message : error.message;
    if (cause !== DISK_FAILURE) {
      world.violate("no-node-fails", `${this.id}: ${error.message}: ${cause}`);
      return;
    }
    world.after(0, () => this.crash());
    world.after(RESTART_MS, () => this.start());
  }

  #onTrace(event: TraceEvent): void {
    const { world, invariants } = this.#deps;
    switch (event.t) {
      case "role":
        this.#onRole(event.role, event.term);
        return;
      case "term":
        if (event.term < this.#term) world.violate("term", `${this.id} goes back to term ${event.term}`);
        this.#term = event.term;
        return;
      case "commit":
        if (event.commit < this.#commit) world.violate("commit", `${this.id} decreases its commit index`);
        this.#commit = event.commit;
        invariants.committed(this.id, event.commit, this.#role, this.#term, this.#confState);
        return;
      case "truncate":
        world.coverage.count("logTruncated");
        return;
      case "conf":
        this.#onConfiguration(event.confState);
        return;
      case "violation":
        // A member that started as its own cluster has unrelated terms.
        if (this.#deps.onInvalidJoin !== null && !isMember(this.#confState, event.message.from)) return;
        world.violate("election-safety", `${this.id} sees a second leader in its term`);
        return;
      case "recv":
        if (event.message.type === MessageType.AppResp && event.message.reject) {
          world.coverage.count("appendRejected");
        }
        return;
      case "vote":
      case "append":
      case "send":
      case "snapshot":
      case "apply":
        return;
      case "readIndex":
        if (this.#deps.shape.raft.readOnly === "lease") {
          world.coverage.count(event.by === "leader" ? "readByLease" : "readByQuorum");
        }
    }
  }

  #onRole(role: Role, term: number): void {
    const { world, invariants } = this.#deps;
    const previous = this.#role;
    this.#role = role;
    if (role === Role.PreCandidate) world.coverage.count("preElection");
    if (role === Role.Follower && previous === Role.Candidate) world.coverage.count("electionLost");
    if (role === Role.Follower && previous === Role.Leader) world.coverage.count("stepDown");
    if (role !== Role.Leader) return;
    world.coverage.count("electionWon");
    // Include entries that are not on disk yet.
    invariants.leads(this.id, term, this.incarnation?.node.status().lastIndex ?? 0);
  }

  #onConfiguration(confState: ConfState): void {
    const wasJoint = this.#confState.votersOutgoing.length > 0;
    const isJoint = confState.votersOutgoing.length > 0;
    if (isJoint && !wasJoint) this.#deps.world.coverage.count("jointEntered");
    if (wasJoint && !isJoint) this.#deps.world.coverage.count("jointLeft");
    const { voters, votersOutgoing, learners } = this.#confState;
    this.#confState = confState;
    // Replacing a wrong bootstrap list with the real configuration does not remove any member.
    if (this.#deps.onInvalidJoin !== null) return;
    const { removed, world } = this.#deps;
    for (const id of [...voters, ...votersOutgoing, ...learners]) {
      // Wait one tick, so that a removed leader's final commit message still arrives.
      if (!isMember(confState, id) && !removed.has(id)) world.after(TICK_MS, () => removed.add(id));
    }
  }
}
