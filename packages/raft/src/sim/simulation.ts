// Runs one simulation. The seed determines a cluster and a plan of faults and operations. After the plan, all
// faults are healed and the cluster must converge. The same seed and options always produce the same events.
//
//   faults (9 s of virtual time) ─► heal ─► converge: one leader, equal states ─► check linearizability

import type { NodeOptions, RaftNode } from "../node/index.ts";
import { isSettled } from "./convergence.ts";
import type { Coverage } from "./coverage.ts";
import type { RegisterOperation } from "./history.ts";
import { Invariants } from "./invariants.ts";
import { checkLinearizable } from "./linearizability.ts";
import { drawPlan, FAULTS_END_MS, type Action } from "./plan.ts";
import { drawShape, ELECTION_TICKS, TICK_MS, type SimProfile } from "./profile.ts";
import { RandomStream } from "./random-stream.ts";
import { SimClients } from "./sim-clients.ts";
import { SimCluster } from "./sim-cluster.ts";
import type { Incarnation } from "./sim-member.ts";
import { SimNetwork } from "./sim-network.ts";
import { World, type Violation } from "./world.ts";

/** A healed cluster must converge within this many election timeouts. */
const CONVERGENCE_ELECTIONS = 20;
const CONVERGENCE_MAX_MS = CONVERGENCE_ELECTIONS * ELECTION_TICKS * TICK_MS;
/** The client that probes whether a healed cluster accepts writes. */
const PROBE_CLIENT = 99;
const FIRST_PROBE_ID = 1_000_000;

/** Options for `simulate`. */
export interface SimulationOptions {
  /** A non-negative integer that determines the execution. */
  readonly seed: number;
  readonly profile: SimProfile;
  /** The numbers of the plan's actions to execute. Default: all. */
  readonly keep?: readonly number[];
  /**
   * Overrides a node's options before it starts, for example to inject a bug. `incarnation` counts its starts from
   * 0.
   */
  readonly wrap?: (parts: NodeOptions, incarnation: number) => NodeOptions;
  /** The read barrier that clients await before reading a node's state. Default: `node.read`. */
  readonly read?: (node: RaftNode) => Promise<unknown>;
}

/** The result of a simulation. */
export interface SimulationResult {
  /** The first violation, or null. */
  readonly violation: Violation | null;
  readonly stepCount: number;
  readonly simulatedMs: number;
  readonly coverage: Coverage;
  readonly history: readonly RegisterOperation[];
  /** The plan's selected actions, in time order. */
  readonly actions: readonly Action[];
}

const READ_TIMEOUT_MS = 1_500;

/** Runs a simulation until it completes or violates an invariant. */
export async function simulate(options: SimulationOptions): Promise<SimulationResult> {
  const { seed, profile } = options;
  const shape = drawShape(new RandomStream(seed, "shape"), profile);
  const plan = drawPlan(new RandomStream(seed, "plan"), shape, profile);
  const kept = options.keep === undefined ? null : new Set(options.keep);
  const actions = plan.filter(({ number }) => kept === null || kept.has(number));

  const world = new World();
  const invariants = new Invariants(world, shape.memberCount);
  const network = new SimNetwork(world, seed, shape);
  const clients = new SimClients({
    world,
    read: options.read ?? ((node) => node.read({ timeoutMs: READ_TIMEOUT_MS })),
    canConfirmReads: profile === "modern" || profile === "lease",
  });
  const wrap = options.wrap ?? ((parts) => parts);
  const onEnd = (incarnation: Incarnation): void => clients.lost(incarnation);
  const cluster = new SimCluster(
    { world, network, invariants, seed, shape, wrap, onEnd, onInvalidJoin: null, removed: new Set() },
    clients,
  );
  for (const { atMs, deed, number } of actions) world.after(atMs, () => cluster.do(deed, number));

  if (shape.isRolling) cluster.greet();
  await world.run(FAULTS_END_MS);
  cluster.heal();
  await awaitConvergence(world, cluster, clients);
  for (let key = 0; key < shape.keyCount && world.violation === null; key++) {
    clients.observe(key, cluster.leader()?.incarnation.machine.value(key) ?? 0);
  }
  if (world.violation === null) checkHistory(world, clients.history);
  return {
    violation: world.violation,
    stepCount: world.stepCount,
    simulatedMs: world.nowMs,
    coverage: world.coverage,
    history: clients.history,
    actions,
  };
}

// Checks liveness: without faults, the cluster elects a leader, accepts a write and converges.
async function awaitConvergence(world: World, cluster: SimCluster, clients: SimClients): Promise<void> {
  const deadlineMs = world.nowMs + CONVERGENCE_MAX_MS;
  let isWritable = false;
  for (let probes = 0; world.violation === null; probes++) {
    const leader = cluster.leader();
    if (!isWritable && leader !== null) {
      const request = {
        id: FIRST_PROBE_ID + probes,
        client: PROBE_CLIENT,
        key: 0,
        f: "write",
        via: "leader",
      } as const;
      clients.start(request, leader.incarnation, (isOk) => {
        isWritable = isOk;
      });
    }
    await world.run(world.nowMs + TICK_MS);
    if (isWritable && clients.isIdle && isSettled(cluster)) return;
    if (world.nowMs >= deadlineMs) {
      world.violate(
        "liveness",
        `not converged ${CONVERGENCE_ELECTIONS} election timeouts after all faults were healed`,
      );
    }
  }
}

function checkHistory(world: World, history: readonly RegisterOperation[]): void {
  const verdict = checkLinearizable(history);
  if (verdict.kind === "linearizable") return;
  const what =
    verdict.kind === "undecided" ? "the search exceeded its step limit" : JSON.stringify(verdict.stuck);
  world.violate("linearizability", `register ${verdict.key}: ${what}`);
}
