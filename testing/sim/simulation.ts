// Runs one simulation of whole members. The same seed and options always produce the same events.
//
//   faults and operations ─► heal ─► a quorum serves writes ─► all members converge ─► final checks

import type { Violation } from "@kv/raft/sim";
import { Applications } from "./applications/applications.ts";
import { withClientFaults, type ClientAction } from "./applications/plan.ts";
import { CautiousOperator } from "./cautious-operator.ts";
import type { SimCluster } from "./cluster.ts";
import type { Covered } from "./coverage.ts";
import { virtualizeGlobals } from "./environment/globals.ts";
import { World } from "./environment/world.ts";
import { Faults } from "./faults.ts";
import { drawLifecycle, isLifecycleSeed } from "./lifecycle-plan.ts";
import type { Machine } from "./machine.ts";
import { drawPlan, drawShape, withLevelActions, type Shape } from "./plan.ts";
import { Recoveries } from "./recoveries.ts";
import { drawRetryPlan, lowerSessionLimits } from "./retries/plan.ts";
import { Retries } from "./retries/retries.ts";
import { loadRelease, RollingUpgrade } from "./rolling-upgrade.ts";
import { minimize } from "./shared.ts";
import { drawSickness } from "./sick-plan.ts";
import { Takeover } from "./takeover/takeover.ts";
import { isV3Seed, withUpgradeCrashes, withV3 } from "./v3-plan.ts";
import { Generations } from "./workloads/generations.ts";
import { isRevocationSeed, Revocations } from "./workloads/revocations.ts";
import { SickMember } from "./workloads/sick-member.ts";
import type { Workload } from "./workloads/workload.ts";

/** After the faults end, the cluster must accept a write within this time. A pause may last 7 s of it. */
const WRITABLE_WITHIN_MS = 30_000;
/** Every member must then catch up within this time. Only TCP keepalive (30 s) ends a snapshot transfer to a rebooted machine. */
const CONVERGED_WITHIN_MS = 60_000;
const PROBE_TIMEOUT_MS = 1_000;
/** The pause between two slices of a v3 read. It is long, so that the member often applies a write meanwhile. */
const SLICE_PAUSE_MS = 5;
const POLL_MS = 100;
const SHRINK_RUN_LIMIT = 300;

export interface SimulationOptions {
  readonly seed: number;
  /** Adds applications that use @kv/client, and runs at feature level 4. Default: false. */
  readonly client?: boolean | undefined;
  /** Replaces an etcd 3 cluster instead of running a plan. Default: false. */
  readonly takeover?: boolean | undefined;
  /** Makes one member sick instead of injecting the usual faults, and checks progress. Default: false. */
  readonly sick?: boolean | undefined;
  /** Stops, removes and adds members among sick disks instead of running a plan. Default: false. */
  readonly operator?: boolean | undefined;
  /** Makes clients repeat writes over a lossy network instead of running a plan. Default: false. */
  readonly retries?: boolean | undefined;
  /** Upgrades a cluster of the release that is installed in this directory, instead of running a plan. */
  readonly upgrade?: string | undefined;
  /** The numbers of the plan's actions to execute. Default: all. */
  readonly keep?: readonly number[] | undefined;
  /** Receives the trace: faults, events, responses and the members' log output. */
  readonly print?: ((line: string) => void) | undefined;
}

export interface SimulationResult {
  readonly violation: Violation | null;
  /** A hash of the faults, starts and store events with their exact times. */
  readonly digest: string;
  readonly coverage: ReadonlyMap<Covered, number>;
  readonly actions: readonly ClientAction[];
  readonly stepCount: number;
  readonly simulatedMs: number;
  /** The time from the end of the faults to the first write, or null after an earlier violation. */
  readonly recoveryMs: number | null;
}

/** Runs a simulation until it completes or violates an invariant. */
export async function simulate(options: SimulationOptions): Promise<SimulationResult> {
  const world = new World(options.seed, options.print ?? null);
  if (options.takeover === true || options.operator === true) {
    const Scenario = options.takeover === true ? Takeover : CautiousOperator;
    await world.run(() => new Scenario(world, options.seed).run());
    return resultOf(world, [], null);
  }
  if (options.retries === true) {
    const plan = drawRetryPlan(world.random("retries"), options.seed);
    const restoreGlobals = virtualizeGlobals(world);
    const restoreLimits = lowerSessionLimits(plan);
    await world
      .run(() => new Retries(world, plan).run())
      .finally(restoreGlobals)
      .finally(restoreLimits);
    return resultOf(world, [], null);
  }
  if (options.upgrade !== undefined) {
    const previous = await loadRelease(options.upgrade);
    await world.run(() => new RollingUpgrade(world, options.seed, previous).run());
    return resultOf(world, [], null);
  }
  const hasHandlers =
    options.client === true ||
    options.sick === true ||
    isV3Seed(options.seed) ||
    isRevocationSeed(options.seed);
  const restoreGlobals = hasHandlers ? virtualizeGlobals(world, options.client ? 0 : SLICE_PAUSE_MS) : null;
  return run(world, options).finally(restoreGlobals);
}

function draw(
  world: World,
  { seed, client = false, sick = false }: SimulationOptions,
): { shape: Shape; plan: ClientAction[] } {
  const drawn = drawShape(world.random("shape"), seed);
  if (sick) return drawSickness(world.random("sickness"), drawn, seed);
  const usual: Shape = client ? { ...drawn, options: { ...drawn.options, featureLevel: 3 } } : drawn;
  const { shape, plan: base } = isLifecycleSeed(seed)
    ? drawLifecycle(world.random("lifecycle"), usual, seed)
    : { shape: usual, plan: drawPlan(world.random("plan"), usual) };
  const plan = [0, 2, 5].includes(seed % 7) ? withLevelActions(base, world.random("level")) : base;
  if (client) return withClientFaults(world.random("client"), shape, plan);
  if (isRevocationSeed(seed) && seed % 3 > 0)
    return { shape: { ...shape, options: { ...shape.options, featureLevel: 3 } }, plan };
  if (!isV3Seed(seed)) return { shape, plan };
  const v3 = withV3(world.random("v3 plan"), shape, plan);
  // A lifecycle plan has chosen the faults that its recoveries can tolerate.
  return isLifecycleSeed(seed) ? v3 : withUpgradeCrashes(world.random("upgrade crashes"), v3);
}

async function run(world: World, options: SimulationOptions): Promise<SimulationResult> {
  const { seed, keep, client = false, sick = false } = options;
  const { shape, plan } = draw(world, options);
  const actions = plan.filter(({ number }) => keep?.includes(number) ?? true);
  const recoveries = new Recoveries(world, shape);
  const faults = new Faults(recoveries);
  const generations = new Generations(recoveries, !sick && isLifecycleSeed(seed));
  const applications = client ? new Applications(recoveries, actions) : null;
  const revocations = !client && !sick && isRevocationSeed(seed) ? new Revocations(recoveries.cluster) : null;
  const sickMember = sick ? new SickMember(generations.workload!, faults) : null;
  world.record(JSON.stringify(shape));
  for (const action of actions)
    world.at(action.atMs, () => {
      if ("fault" in action) (sickMember ?? faults).inject(action.fault);
      else if ("clientFault" in action) applications?.inject(action.clientFault);
      else void generations.workload?.run(action.operation);
    });

  let recoveryMs: number | null = null;
  await world.run(async () => {
    await world.sleep(shape.planEndMs + 1);
    faults.heal();
    const { cluster } = recoveries;
    const workload = await awaitWritable(cluster, generations, faults.lost);
    recoveryMs = world.nowMs - shape.planEndMs;
    if (faults.lost?.isRetired === false) faults.lost.startAfter(0);
    await awaitConvergence(cluster, workload);
    if (revocations !== null) {
      await revocations.settle();
      await awaitConvergence(cluster, workload);
      revocations.check();
    }
    if (applications !== null) {
      await applications.settle();
      await awaitConvergence(cluster, workload);
    }
    workload.check();
    sickMember?.check();
    generations.check();
    cluster.operator.checkFeatureLevel();
  });
  return resultOf(world, actions, recoveryMs);
}

function resultOf(
  world: World,
  actions: readonly ClientAction[],
  recoveryMs: number | null,
): SimulationResult {
  const { violation, coverage, stepCount, nowMs: simulatedMs } = world;
  return { violation, digest: world.digest(), coverage, actions, stepCount, simulatedMs, recoveryMs };
}

/** Returns the numbers of a short subset of a failed plan that violates the same invariant. */
export function shrink(
  options: SimulationOptions,
  { actions, violation }: SimulationResult,
): Promise<readonly number[]> {
  const numbers = actions.filter(({ atMs }) => atMs <= (violation?.timeMs ?? 0)).map(({ number }) => number);
  const stillFails = async (keep: readonly number[]): Promise<boolean> =>
    (await simulate({ ...options, keep })).violation?.invariant === violation?.invariant;
  return minimize(numbers, stillFails, SHRINK_RUN_LIMIT);
}

/** Checks that some member accepts a write, even while the lost machine is still down. Returns the clients. */
async function awaitWritable(
  cluster: SimCluster,
  generations: Generations,
  lost: Machine | null,
): Promise<Workload> {
  const { world } = cluster;
  const deadlineMs = world.nowMs + WRITABLE_WITHIN_MS;
  while (
    generations.workload === null ||
    !(await generations.workload.probe(cluster.machine("leader"), PROBE_TIMEOUT_MS))
  ) {
    if (world.nowMs > deadlineMs) world.violate("liveness", `no member accepts writes: ${describe(cluster)}`);
    await world.sleep(POLL_MS);
  }
  if (lost !== null) world.count("servedWithoutLostMachine");
  return generations.workload;
}

/** Checks that membership changes and requests complete, and that every member accepts a write and catches up. */
async function awaitConvergence(cluster: SimCluster, workload: Workload): Promise<void> {
  const { world } = cluster;
  const deadlineMs = world.nowMs + CONVERGED_WITHIN_MS;
  const until = async (
    isDone: () => boolean | Promise<boolean>,
    invariant = "convergence",
  ): Promise<void> => {
    while (!(await isDone())) {
      if (world.nowMs > deadlineMs) world.violate(invariant, describe(cluster));
      await world.sleep(POLL_MS);
    }
  };
  await until(() => !cluster.operator.isChanging && workload.isIdle);
  if (cluster.isAuto) await until(() => isHealed(cluster), "self-healing");
  for (const machine of cluster.members) await until(() => workload.probe(machine, PROBE_TIMEOUT_MS));
  await until(() => {
    const index = cluster.mostAdvanced()?.server.etcdIndex;
    return cluster.members.every(
      ({ running }) => running?.server.readiness.isReady === true && running.server.etcdIndex === index,
    );
  });
}

/** Whether every machine runs a voter, and the cluster has no other member. */
function isHealed({ members }: SimCluster): boolean {
  return members.every(
    ({ hasData, running }) =>
      hasData &&
      running?.server.members().length === members.length &&
      running.server.learners().length === 0,
  );
}

function describe({ members }: SimCluster): string {
  const lines = members.map(({ name, running }) => {
    if (running === null) return `${name} is down`;
    const { lead, term, commit } = running.server.raftStatus();
    const known = running.server.members().map((member) => member.name || member.id);
    return `${name} follows ${lead} in term ${term} at commit index ${commit} with members ${known.join(" ")}`;
  });
  return lines.join("; ");
}
