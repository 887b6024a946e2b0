// Executes a plan's actions on the simulated members. An action that does not apply at its time does nothing.

import type { BootstrapPeer } from "../bootstrap.ts";
import { encodeConfChangeV2 } from "../codec/index.ts";
import { nodeIdFromBigInt } from "../codec/node-id.ts";
import { RaftError } from "../errors.ts";
import { Message, MessageType } from "../message.ts";
import {
  ConfChangeTransition,
  ConfChangeType,
  EntryType,
  Role,
  type ConfChange,
  type ConfChangeV2,
  type NodeId,
} from "../types.ts";
import { GREETING_MS } from "./peer-kinds.ts";
import { relaxedChecks, type InvalidJoin } from "./scenarios/invalid-join.ts";
import { PARTITION_MS } from "./scenarios/double-add.ts";
import type { ActionSpec } from "./plan.ts";
import type { SimClients } from "./sim-clients.ts";
import { LeasePartition } from "./scenarios/lease-partition.ts";
import { SimMember, type Incarnation, type MemberDeps } from "./sim-member.ts";
import { HEALTHY } from "./sim-network.ts";

/** IDs are consecutive and above 2^53, so converting them to numbers would make them collide. */
const FIRST_ID = 0xff00_0000_0000_0001n;
const CHANGE_TIMEOUT_MS = 2_000;
/** ID offset for members that join incorrectly. */
const INVALID_JOIN_ID_OFFSET = 1_000;
/** Long enough for a single-member cluster to elect its leader. */
const JOIN_AFTER_MS = 2_500;
const REMOVE_AFTER_MS = 1_500;

/** A running member. */
export interface LiveMember {
  readonly member: SimMember;
  readonly incarnation: Incarnation;
}

/** All members in join order, including removed ones. */
export class SimCluster {
  readonly members: SimMember[] = [];
  readonly #deps: MemberDeps;
  readonly #clients: SimClients;
  /** Members whose promotion was requested, whether or not it succeeded. */
  readonly #promoted = new Set<NodeId>();
  #leasePartition: LeasePartition | null = null;
  #invalidJoinCount = 0;
  #joinedCount: number;

  constructor(deps: MemberDeps, clients: SimClients) {
    this.#deps = deps;
    this.#clients = clients;
    this.#joinedCount = deps.shape.memberCount;
    const ids = Array.from({ length: deps.shape.memberCount }, (_, i) => idAt(i));
    const bootstrap: BootstrapPeer[] = ids.map((id) => ({ id }));
    for (const id of ids) this.members.push(new SimMember(id, deps, bootstrap));
    for (const member of this.members) member.start();
  }

  /** Returns the running members in join order. */
  live(): LiveMember[] {
    return this.members.flatMap((member) =>
      member.incarnation === null ? [] : [{ member, incarnation: member.incarnation }],
    );
  }

  /** Returns the member that considers itself leader in the highest term. */
  leader(): LiveMember | null {
    return this.#claimants().at(-1) ?? null;
  }

  /** Repairs the network, disks and clocks, and restarts all members. */
  heal(): void {
    this.#deps.network.heal();
    for (const member of this.members) {
      member.disk.repair();
      if (this.#leasePartition !== null)
        member.incarnation?.node.setCompat(this.#deps.shape.raft.compat ?? "modern");
      member.incarnation?.clock.resume();
      if (member.clockRate !== 1) member.crash();
      member.clockRate = 1;
      member.start();
    }
  }

  /** Starts the periodic greetings in which processes announce their implementation. */
  greet(): void {
    const { world, network } = this.#deps;
    for (const from of this.members) {
      for (const to of this.members) {
        // A member also greets itself, so that a single-member cluster selects a mode too.
        if (!network.isCut(from.id, to.id)) to.greeted(from);
      }
    }
    world.after(GREETING_MS, () => this.greet());
  }

  /** Executes an action. `number` is its position in the plan. */
  do(spec: ActionSpec, number: number): void {
    const { world, network } = this.#deps;
    const { coverage } = world;
    switch (spec.kind) {
      case "operation":
        this.#operate(spec, number);
        return;
      case "crash":
        this.#crash(this.#member(spec.member), spec.downMs);
        return;
      case "crashAll":
        coverage.count("crashOfAll");
        for (const member of this.members) this.#crash(member, spec.downMs);
        return;
      case "pause":
        coverage.count("pause");
        this.#member(spec.member).incarnation?.clock.pause(spec.durationMs);
        return;
      case "skew": {
        // A clock's rate is fixed per process, so changing it requires a restart.
        const member = this.#member(spec.member);
        coverage.count("skewedClock");
        member.clockRate = spec.rate;
        this.#crash(member, 10);
        return;
      }
      case "partition":
        this.#partition((i) => ((spec.side >> (i % 5)) & 1) === 1, spec.durationMs);
        return;
      case "isolateLeader": {
        const leader = this.leader()?.member;
        this.#partition((i) => this.members[i] === leader, spec.durationMs);
        return;
      }
      case "cut": {
        const from = this.#member(spec.from).id;
        const to = this.#member(spec.to).id;
        coverage.count("oneWayCut");
        network.setCut(from, to, true);
        world.after(spec.durationMs, () => network.setCut(from, to, false));
        return;
      }
      case "flap":
        this.#flap(this.#member(spec.member), spec.count, spec.everyMs);
        return;
      case "weather":
        network.conditions = spec.weather;
        world.after(spec.durationMs, () => {
          if (network.conditions === spec.weather) network.conditions = HEALTHY;
        });
        return;
      case "diskStall":
        this.#member(spec.member).disk.stall(spec.durationMs);
        return;
      case "diskFailure":
        this.#member(spec.member).disk.failNext();
        return;
      case "snapshot":
        this.#snapshot(this.#member(spec.member), spec.keepEntries);
        return;
      case "campaign": {
        const incarnation = this.#member(spec.member).incarnation;
        incarnation?.clock.run(() => incarnation.node.campaign());
        return;
      }
      case "transfer":
        this.#transfer(this.#member(spec.member));
        return;
      case "addMember":
        this.#add(spec.isLearner);
        return;
      case "promote":
        this.#promoted.add(this.#member(spec.member).id);
        this.#change(ConfChangeType.AddNode, this.#member(spec.member).id);
        return;
      case "removeMember":
        this.#remove(this.#member(spec.member).id);
        return;
      case "addRemoved":
        this.#addRemoved();
        return;
      case "joinWrongly":
        this.#joinInvalid(spec.how);
        return;
      case "loseLearnerDisk":
        this.#loseLearnerDisk();
        return;
      case "replaceMember":
        this.#replace(this.#member(spec.member).id);
        return;
      case "replaceProgram": {
        const member = this.#member(spec.member);
        if (member.program !== spec.program) coverage.count("programReplaced");
        member.program = spec.program;
        this.#crash(member, spec.downMs);
        return;
      }
      case "fallBack":
        this.#fallBack(this.#member(spec.member), spec.durationMs);
        return;
      case "growWithoutOne":
        this.#doubleAdd(spec.gapMs);
        return;
      case "besiege": {
        const leader = this.leader();
        this.#leasePartition =
          leader && new LeasePartition(this.#deps, leader, this.members, spec.witnessCount);
        this.#leasePartition?.begin(spec.durationMs);
        return;
      }
      case "tempt":
        this.#leasePartition?.trigger(spec.how, (member) => this.#crash(member, 5));
        return;
      case "cutOffBesieged":
        this.#leasePartition?.cutOff(spec.durationMs, spec.isOneWay);
        return;
      case "campaignOutside":
        this.#leasePartition?.campaignOutside();
    }
  }

  #member(number: number): SimMember {
    return this.members[number % this.members.length]!;
  }

  #operate(spec: Extract<ActionSpec, { kind: "operation" }>, number: number): void {
    const incarnation = this.#recipient(spec)?.incarnation ?? null;
    if (incarnation === null) return;
    incarnation.clock.run(() => this.#clients.start({ ...spec, id: number + 1 }, incarnation));
  }

  #recipient({ via, member }: Extract<ActionSpec, { kind: "operation" }>): SimMember | null {
    if (via === "leader") return this.leader()?.member ?? null;
    if (via === "claimant") return this.#claimants()[0]?.member ?? null;
    return this.#member(member);
  }

  // Returns all members that consider themselves leader, by ascending term.
  #claimants(): LiveMember[] {
    const leaders = this.live().filter(({ incarnation }) => incarnation.node.role === Role.Leader);
    return leaders.toSorted((a, b) => a.incarnation.node.term - b.incarnation.node.term);
  }

  #crash(member: SimMember, downMs: number): void {
    const { world } = this.#deps;
    if (member.incarnation === null) return;
    world.coverage.count("crash");
    member.crash();
    world.after(downMs, () => {
      if (member.incarnation === null) world.coverage.count("restart");
      member.start();
    });
  }

  #partition(isInside: (i: number) => boolean, durationMs: number): void {
    const { world, network } = this.#deps;
    world.coverage.count("partition");
    const members = [...this.members];
    const setCut = (isCut: boolean): void => {
      for (const [i, from] of members.entries()) {
        for (const [j, to] of members.entries()) {
          if (isInside(i) !== isInside(j)) network.setCut(from.id, to.id, isCut);
        }
      }
    };
    setCut(true);
    world.after(durationMs, () => setCut(false));
  }

  #flap(member: SimMember, count: number, everyMs: number): void {
    const { world } = this.#deps;
    world.coverage.count("linkFlap");
    for (let i = 0; i < count; i++) {
      world.after(i * everyMs, () => {
        const leader = this.leader()?.member;
        if (leader !== undefined && leader !== member) member.reportPeerDown(leader.id);
      });
    }
  }

  #snapshot({ incarnation }: SimMember, keepEntries: number): void {
    if (incarnation === null) return;
    incarnation.clock.run(() => {
      const { node, machine } = incarnation;
      const request = { index: node.appliedIndex, confState: node.appliedConfState, data: machine.encode() };
      node
        .createSnapshot({ ...request, keepEntries })
        .then(() => this.#deps.world.coverage.count("snapshotCreated"), ignoreRaftError);
    });
  }

  #transfer({ id }: SimMember): void {
    const leader = this.leader();
    if (leader === null || leader.member.id === id) return;
    const { coverage } = this.#deps.world;
    coverage.count("transferAsked");
    const { clock, node } = leader.incarnation;
    clock.run(() => {
      node
        .transferLeader(id, { timeoutMs: CHANGE_TIMEOUT_MS })
        .then(() => coverage.count("leaderTransferred"), ignoreRaftError);
    });
  }

  #add(isLearner: boolean): void {
    const member = new SimMember(idAt(this.#joinedCount++), this.#deps, null);
    this.members.push(member);
    member.start();
    const type = isLearner ? ConfChangeType.AddLearner : ConfChangeType.AddNode;
    this.#change(type, member.id, isLearner ? "learnerAdded" : "memberAdded");
  }

  // See scenarios/double-add.ts.
  #doubleAdd(gapMs: number): void {
    const { world } = this.#deps;
    const leader = this.leader();
    const voters = leader?.incarnation.node.appliedConfState.voters ?? [];
    const followers = this.members.filter(({ id }) => voters.includes(id) && id !== leader?.member.id);
    const [lagging] = followers;
    if (lagging === undefined) return;
    const awayMs = 3 * gapMs;
    this.#partition((i) => this.members[i] === lagging, awayMs);
    world.after(1, () => this.#add(false));
    world.after(gapMs, () => this.#add(false));
    const majority = followers.slice(0, Math.floor(voters.length / 2) + 1);
    world.after(awayMs, () =>
      lagging.disk.interruptBatch(() => {
        world.coverage.count("batchCutByCrash");
        this.#partition((i) => majority.includes(this.members[i]!), PARTITION_MS);
        this.#crash(lagging, 5);
      }),
    );
  }

  // Keeps at least three voters, because a smaller cluster tolerates no failure.
  #remove(id: NodeId): void {
    const voters = this.leader()?.incarnation.node.appliedConfState.voters ?? [];
    // Voters that joined incorrectly cannot work, so they do not count.
    const healthy = voters.filter((voter) => this.members.some((member) => member.id === voter));
    if (healthy.length > 3) this.#change(ConfChangeType.RemoveNode, id, "memberRemoved");
  }

  #addRemoved(): void {
    const removed = this.members.find(({ id }) => this.leader()?.incarnation.machine.isRemoved(id));
    if (removed !== undefined) this.#change(ConfChangeType.AddNode, removed.id);
  }

  // Simulates an operator who starts a member incorrectly, adds it, and later removes it.
  #joinInvalid(how: InvalidJoin): void {
    const { world } = this.#deps;
    const voters = this.leader()?.incarnation.node.appliedConfState.voters ?? [];
    // A second broken voter could cause quorum loss.
    if (voters.length < 3 || this.#invalidJoinCount > 0) return;
    world.coverage.count("wrongJoin");
    const id = idAt(INVALID_JOIN_ID_OFFSET + this.#invalidJoinCount++);
    const bootstrap = [...(how === "list" ? voters : []), id].map((one) => ({ id: one }));
    const member = this.#newcomer(id, bootstrap, how === "cluster");
    member.start();
    world.after(JOIN_AFTER_MS, () => this.#change(ConfChangeType.AddNode, id));
    world.after(JOIN_AFTER_MS + REMOVE_AFTER_MS, () => this.#removeBroken(member));
  }

  // Only learners lose their disk. On a voter, no Raft implementation could prevent losing committed entries.
  #loseLearnerDisk(): void {
    const { voters = [], learners = [] } = this.leader()?.incarnation.node.appliedConfState ?? {};
    const position = this.members.findIndex(({ id }) => learners.includes(id));
    const old = this.members[position];
    if (old === undefined) return;
    // The learner may be about to become the second voter. With one of two voters broken, there would be no
    // quorum to remove it.
    if (voters.length < 2 && this.#promoted.has(old.id)) return;
    this.#deps.world.coverage.count("learnerDiskLost");
    old.crash();
    this.members.splice(position, 1);
    const member = this.#newcomer(old.id, null, false);
    member.start();
    this.#deps.world.after(REMOVE_AFTER_MS, () => this.#removeBroken(member));
  }

  #newcomer(id: NodeId, bootstrap: readonly BootstrapPeer[] | null, hasOwnEntries: boolean): SimMember {
    const { world } = this.#deps;
    const onInvalidJoin = (member: SimMember): void => {
      world.coverage.count("wrongJoinRefused");
      member.crash();
    };
    const invariants = relaxedChecks(this.#deps.invariants, hasOwnEntries);
    return new SimMember(id, { ...this.#deps, invariants, onInvalidJoin, onEnd: () => {} }, bootstrap);
  }

  #removeBroken(member: SimMember): void {
    member.crash();
    const { voters = [], learners = [] } = this.leader()?.incarnation.node.appliedConfState ?? {};
    if ([...voters, ...learners].includes(member.id)) this.#change(ConfChangeType.RemoveNode, member.id);
    this.#deps.world.after(REMOVE_AFTER_MS, () => this.#removeBroken(member));
  }

  #fallBack({ incarnation }: SimMember, durationMs: number): void {
    incarnation?.clock.run(() => incarnation.node.setCompat("etcd2"));
    this.#deps.world.after(durationMs, () =>
      incarnation?.clock.run(() => incarnation.node.setCompat("modern")),
    );
  }

  // Replaces a member through joint consensus, by stepping the message that a follower would forward.
  #replace(id: NodeId): void {
    const leader = this.leader();
    const voters = leader?.incarnation.node.appliedConfState.voters ?? [];
    // Require at least three voters. With two, leaving the joint configuration needs both, and the replaced
    // one may already have exited.
    const isPossible = voters.length > 2 && voters.includes(id) && id !== leader?.member.id;
    if (leader === null || !isPossible) return;
    const member = new SimMember(idAt(this.#joinedCount++), this.#deps, null);
    this.members.push(member);
    member.start();
    const change: ConfChangeV2 = {
      transition: ConfChangeTransition.Auto,
      changes: [
        { type: ConfChangeType.AddNode, nodeId: member.id },
        { type: ConfChangeType.RemoveNode, nodeId: id },
      ],
      context: null,
    };
    const message = new Message(MessageType.Prop, leader.member.id, id);
    const data = encodeConfChangeV2(change);
    message.entries = [{ term: 0, index: 0, type: EntryType.ConfChangeV2, data }];
    leader.incarnation.node.step(message);
  }

  #change(
    type: ConfChange["type"],
    nodeId: NodeId,
    counted: "memberAdded" | "learnerAdded" | "memberRemoved" | null = null,
  ): void {
    const leader = this.leader();
    if (leader === null) return;
    const { coverage } = this.#deps.world;
    const { clock, node } = leader.incarnation;
    clock.run(() => {
      node.changeMembership({ type, nodeId, context: null }, { timeoutMs: CHANGE_TIMEOUT_MS }).then(
        () => {
          if (counted !== null) coverage.count(counted);
        },
        (error: unknown) => {
          ignoreRaftError(error);
          if (error instanceof RaftError && error.code === "E_CONF_CHANGE") coverage.count("changeRefused");
        },
      );
    });
  }
}

function idAt(position: number): NodeId {
  return nodeIdFromBigInt(FIRST_ID + BigInt(position));
}

/** Ignores a RaftError, since any request may be rejected or time out. Any other error is a bug. */
function ignoreRaftError(error: unknown): void {
  if (!(error instanceof RaftError)) throw error;
}
