// Generates a simulation's plan of faults, membership changes and client operations before it starts.
//
// Any subset of a plan is also a valid plan, which makes shrinking possible. An action that does not apply
// when it is due does nothing.

import type { Implementation } from "./peer-kinds.ts";
import { drawDoubleAdd, DOUBLE_ADD_MS, type DoubleAddAction } from "./scenarios/double-add.ts";
import type { RegisterFunction } from "./history.ts";
import type { InvalidJoin } from "./scenarios/invalid-join.ts";
import type { ClusterShape, SimProfile } from "./profile.ts";
import type { RandomStream } from "./random-stream.ts";
import { drawEtcd2Rejoin, ETCD2_REJOIN_MS } from "./scenarios/etcd2-rejoin.ts";
import {
  drawLeasePartition,
  LEASE_PARTITION_MS,
  type LeasePartitionAction,
} from "./scenarios/lease-partition.ts";
import type { NetworkConditions } from "./sim-network.ts";
import { drawSwarm } from "./swarm.ts";

/** One action. Members are numbered from 0 in join order, modulo the member count. */
export type ActionSpec =
  | LeasePartitionAction
  | DoubleAddAction
  | {
      readonly kind: "operation";
      readonly client: number;
      readonly key: number;
      readonly f: RegisterFunction;
      readonly via: OperationPath;
      readonly member: number;
    }
  | { readonly kind: "crash"; readonly member: number; readonly downMs: number }
  | { readonly kind: "crashAll"; readonly downMs: number }
  | { readonly kind: "pause"; readonly member: number; readonly durationMs: number }
  | { readonly kind: "skew"; readonly member: number; readonly rate: number }
  | { readonly kind: "partition"; readonly side: number; readonly durationMs: number }
  | { readonly kind: "isolateLeader"; readonly durationMs: number }
  | { readonly kind: "cut"; readonly from: number; readonly to: number; readonly durationMs: number }
  /** A member's connection to the leader drops repeatedly while both keep running. */
  | { readonly kind: "flap"; readonly member: number; readonly count: number; readonly everyMs: number }
  | { readonly kind: "weather"; readonly weather: NetworkConditions; readonly durationMs: number }
  | { readonly kind: "diskStall"; readonly member: number; readonly durationMs: number }
  | { readonly kind: "diskFailure"; readonly member: number }
  | { readonly kind: "snapshot"; readonly member: number; readonly keepEntries: number }
  | { readonly kind: "transfer"; readonly member: number }
  | { readonly kind: "campaign"; readonly member: number }
  | { readonly kind: "addMember"; readonly isLearner: boolean }
  | { readonly kind: "promote"; readonly member: number }
  | { readonly kind: "removeMember"; readonly member: number }
  | { readonly kind: "addRemoved" }
  | { readonly kind: "joinWrongly"; readonly how: InvalidJoin }
  | { readonly kind: "loseLearnerDisk" }
  | { readonly kind: "replaceMember"; readonly member: number }
  | {
      readonly kind: "replaceProgram";
      readonly member: number;
      readonly program: Implementation;
      readonly downMs: number;
    }
  | { readonly kind: "fallBack"; readonly member: number; readonly durationMs: number };

/**
 * Where a client sends an operation:
 * - `leader`: proposes on the leader with the highest term.
 * - `claimant`: proposes or reads on the leader with the lowest term, which may be stale.
 * - `anyone`: proposes or reads on the given member.
 * - `forward`: submits to the given member and recognizes the entry when it is applied.
 */
export type OperationPath = "leader" | "claimant" | "anyone" | "forward";

/** A scheduled action. `number` identifies it within the plan. */
export interface Action {
  readonly number: number;
  readonly atMs: number;
  /** What to do. */
  readonly deed: ActionSpec;
}

/** Faults start at this time, after the members have written their initial state. */
const FAULTS_FROM_MS = 500;
/** No fault starts after this time. */
export const FAULTS_END_MS = 9_000;

const OPERATION_COUNT = 220;
const FAULT_MAX_COUNT = 24;

/** Generates a plan. */
export function drawPlan(random: RandomStream, shape: ClusterShape, profile: SimProfile): Action[] {
  const actions: { atMs: number; spec: ActionSpec }[] = [];
  const at = (): number => random.between(FAULTS_FROM_MS, FAULTS_END_MS);
  for (let i = 0; i < OPERATION_COUNT; i++) actions.push({ atMs: at(), spec: drawOperation(random, shape) });

  drawSwarm(random, KINDS[profile], { share: 0.4, maxCount: FAULT_MAX_COUNT }, (draw) => {
    actions.push({ atMs: at(), spec: draw(random, random.below(8)) });
  });
  if (profile === "lease" && random.chance(0.5)) {
    const fromMs = random.between(2_500, 5_000);
    // Drop the other faults, which would mostly mask a lease violation.
    if (random.chance(0.7)) actions.splice(OPERATION_COUNT);
    const others = actions
      .splice(0)
      .filter(({ atMs }) => atMs < fromMs || atMs > fromMs + LEASE_PARTITION_MS);
    actions.push(...others, ...drawLeasePartition(random, shape, fromMs));
  }
  if (profile === "rolling" && shape.memberCount > 2 && random.chance(0.25)) {
    const fromMs = random.between(1_000, 3_500);
    const others = actions.splice(0).filter(({ atMs }) => atMs < fromMs || atMs > fromMs + ETCD2_REJOIN_MS);
    actions.push(...others, ...drawEtcd2Rejoin(random, shape, fromMs));
  }
  if (profile === "modern" && shape.memberCount > 2 && random.chance(0.2)) {
    const fromMs = random.between(2_000, 4_000);
    const others = actions.splice(0).filter(({ atMs }) => atMs < fromMs || atMs > fromMs + DOUBLE_ADD_MS);
    actions.push(...others, ...drawDoubleAdd(random, shape, fromMs));
  }
  return actions
    .toSorted((a, b) => a.atMs - b.atMs)
    .map(({ atMs, spec }, number) => ({ number, atMs, deed: spec }));
}

function drawOperation(random: RandomStream, shape: ClusterShape): ActionSpec {
  return {
    kind: "operation",
    client: random.below(shape.clientCount),
    key: random.below(shape.keyCount),
    f: random.pick(["read", "read", "write", "write", "cas"]),
    via: random.pick(["leader", "claimant", "anyone", "forward"]),
    member: random.below(8),
  };
}

type DrawFault = (random: RandomStream, member: number) => ActionSpec;

const FAULTS: readonly DrawFault[] = [
  (random, member) => ({ kind: "crash", member, downMs: random.between(10, 3_000) }),
  (random) => ({ kind: "crashAll", downMs: random.between(10, 1_500) }),
  (random, member) => ({ kind: "pause", member, durationMs: random.between(50, 5_000) }),
  (random) => ({ kind: "partition", side: random.between(1, 30), durationMs: random.between(100, 4_000) }),
  (random) => ({ kind: "isolateLeader", durationMs: random.between(1_000, 5_000) }),
  (random, from) => ({ kind: "cut", from, to: random.below(8), durationMs: random.between(100, 4_000) }),
  (random) => ({
    kind: "weather",
    weather: {
      drop: random.below(30) / 100,
      duplicate: random.below(20) / 100,
      late: random.below(20) / 100,
    },
    durationMs: random.between(500, 5_000),
  }),
  (random, member) => ({
    kind: "flap",
    member,
    count: random.between(1, 20),
    everyMs: random.between(5, 400),
  }),
  (random, member) => ({ kind: "diskStall", member, durationMs: random.between(20, 2_000) }),
  (_, member) => ({ kind: "diskFailure", member }),
  (random, member) => ({ kind: "snapshot", member, keepEntries: random.pick([0, 1, 5, 50]) }),
  (random, member) => ({ kind: "snapshot", member, keepEntries: random.below(3) }),
  (_, member) => ({ kind: "campaign", member }),
  () => ({ kind: "addMember", isLearner: false }),
  (_, member) => ({ kind: "removeMember", member }),
  () => ({ kind: "addRemoved" }),
  (random) => ({ kind: "joinWrongly", how: random.pick(["list", "cluster"]) }),
];

const SKEW: DrawFault = (random, member) => ({ kind: "skew", member, rate: random.between(50, 300) / 100 });

const MODERN_FAULTS: readonly DrawFault[] = [
  (_, member) => ({ kind: "transfer", member }),
  () => ({ kind: "addMember", isLearner: true }),
  (_, member) => ({ kind: "promote", member }),
  (_, member) => ({ kind: "replaceMember", member }),
  () => ({ kind: "loseLearnerDisk" }),
];

const LEASE_FAULTS: readonly DrawFault[] = [
  // The largest skew that a 5-tick lease with a 10-tick election timeout tolerates: 1.34 / 0.75 < 9 / 5.
  (random, member) => ({ kind: "skew", member, rate: random.between(75, 134) / 100 }),
  (random, member) => ({ kind: "fallBack", member, durationMs: random.between(100, 3_000) }),
  (random) => ({ kind: "isolateLeader", durationMs: random.between(1_000, 5_000) }),
];

const ROLLING_FAULTS: readonly DrawFault[] = [
  (random, member) => ({
    kind: "replaceProgram",
    member,
    program: "etcd2",
    downMs: random.between(10, 2_000),
  }),
  (random, member) => ({ kind: "replaceProgram", member, program: "kv", downMs: random.between(10, 2_000) }),
];

const KINDS: Readonly<Record<SimProfile, readonly DrawFault[]>> = {
  modern: [...FAULTS, SKEW, ...MODERN_FAULTS],
  etcd2: [...FAULTS, SKEW],
  lease: [...FAULTS, ...MODERN_FAULTS, ...LEASE_FAULTS],
  rolling: [...FAULTS, SKEW, ...ROLLING_FAULTS, ...ROLLING_FAULTS],
};
