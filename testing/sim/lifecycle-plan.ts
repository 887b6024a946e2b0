// Draws the plans in which a cluster starts in any order, loses disks, grows and recovers from disasters. They add
// these faults to an ordinary plan, whose crashes and partitions interrupt them.

import type { AgreementStep } from "./agreement-steps.ts";
import {
  drawPlan,
  drawTarget,
  FAULTS,
  type Action,
  type AgreementFault,
  type Fault,
  type Shape,
  type Target,
} from "./plan.ts";
import { RECOVERY_DELAY_MS } from "./recoveries.ts";
import type { RandomStream } from "./shared.ts";

/** Leaves time for two recoveries. */
const PLAN_END_MS = 15_000;
/** With `auto`, the founders listen for this long before they bootstrap. */
const AUTO_BOOTSTRAP_MS = 3_000;

interface TimedFault {
  readonly atMs: number;
  readonly fault: Fault;
}

type Scenario = (random: RandomStream, shape: Shape) => Iterable<readonly [atMs: number, fault: Fault]>;

/** Whether a seed has such a plan, as one in four does. */
export function isLifecycleSeed(seed: number): boolean {
  return seed % 8 === 0 || seed % 8 === 7;
}

export function drawLifecycle(
  random: RandomStream,
  usual: Shape,
  seed: number,
): { shape: Shape; plan: Action[] } {
  if (seed % 32 === 15) return drawAgreement(random, usual);
  if (seed % 32 === 0) return drawStaleDisk(random, usual);
  const state = random.pick<Shape["state"]>(["new", "new", "existing", "auto", "auto", "auto"]);
  const delayMs = state === "auto" ? AUTO_BOOTSTRAP_MS : 0;
  const shape: Shape = {
    ...usual,
    state,
    planEndMs: delayMs + PLAN_END_MS,
    startSpreadMs: random.pick([100, 100, 1_000, 4_000]),
    options: state === "auto" ? { ...usual.options, featureLevel: 3 } : usual.options,
  };
  const scenario = random.pick<Scenario>([churn, churn, outage, outage, restores, restores, quorumLoss]);
  const added = [...scenario(random, shape)].map(([atMs, fault]) => ({ atMs: delayMs + atMs, fault }));
  const recoveryCount = added.filter(({ fault }) =>
    ["restore", "forceNewCluster"].includes(fault.kind),
  ).length;
  // With all of the ordinary faults, few scenarios would reach their later steps.
  const share = random.pick([0, 0.3, 1]);
  const ordinary = drawPlan(random, shape).filter(
    (action) =>
      !("fault" in action) || (isTolerable(action.fault, shape, recoveryCount) && random.chance(share)),
  );
  const interruptions = added
    .flatMap((step) => drawInterruptions(random, step))
    .filter(({ atMs, fault }) => atMs <= shape.planEndMs && isTolerable(fault, shape, recoveryCount));
  const steps = [...ordinary, ...added, ...interruptions].toSorted((a, b) => a.atMs - b.atMs);
  return { shape, plan: steps.map((step, number) => ({ ...step, number })) };
}

/** Draws a restore on all members at level 3, whose only faults are aimed at the floor agreement. */
function drawAgreement(random: RandomStream, usual: Shape): { shape: Shape; plan: Action[] } {
  const shape: Shape = { ...usual, planEndMs: 13_000, options: { ...usual.options, featureLevel: 3 } };
  const atMs = 3_000;
  const aim = (step: AgreementStep): Fault => ({
    kind: "duringAgreement",
    step,
    victims: random.pick(["it", "other", "others", "all"]),
    fault: random.pick<AgreementFault["fault"]>([
      crash(random.between(10, random.pick([300, 3_000]))),
      { kind: "crashInDiskOperation", target: 0, nth: random.between(1, 10) },
      { kind: "slowDisk", target: 0, durationMs: 5_000, fsyncMs: 300 },
      { kind: "loseMachine", target: 0 },
      {
        kind: random.pick(["isolate", "pause", "hungDisk"]),
        target: 0,
        durationMs: random.between(20, 3_000),
      },
    ]),
  });
  const faults: Fault[] = [{ kind: "restore", target: 0, backup: 0, isOnAll: true, crashAt: 0 }];
  // These two faults usually elect a leader without the snapshot: the followers miss the commit of the floor, and
  // then learn the new term from a leader that fails before it has sent the snapshot.
  if (random.chance(0.8))
    faults.push(
      { kind: "duringAgreement", step: "floorApplied", victims: "others", fault: crash(100) },
      { kind: "duringAgreement", step: "leaderWithSnapshot", victims: "it", fault: crash(300) },
    );
  for (const step of ["floorApplied", "termJumped", "snapshotInstalled", "leaderWithSnapshot"] as const)
    if (random.chance(0.2)) faults.push(aim(step));
  if (random.chance(0.6)) faults.push(aim("leaderWithoutSnapshot"));
  const steps = [
    { atMs: atMs - 500, fault: { kind: "backup", target: "leader" } as const },
    ...faults.map((fault, i) => ({ atMs: atMs + i, fault })),
    ...drawPlan(random, shape).filter((action) => "operation" in action),
  ].toSorted((a, b) => a.atMs - b.atMs);
  return { shape, plan: steps.map((step, number) => ({ ...step, number })) };
}

/** Draws a cluster that is created again, while ordinary faults continue. Its predecessor has the longer raft log. */
function drawStaleDisk(random: RandomStream, usual: Shape): { shape: Shape; plan: Action[] } {
  const shape: Shape = { ...usual, planEndMs: 20_000 };
  const [atMs, returnAfterMs] = [random.between(5_000, 9_000), random.between(2_000, 4_000)];
  const fault: Fault = {
    kind: "recreate",
    target: drawTarget(random),
    isSuspended: random.chance(0.5),
    returnAfterMs,
    durationMs: 6_000,
  };
  const stall: Fault = { kind: "pause", target: "leader", durationMs: random.pick([1, 3_000]) };
  const ordinary = drawPlan(random, shape).filter(
    (action) => !("fault" in action) || (isTolerable(action.fault, shape, 1) && random.chance(0.5)),
  );
  const steps = [...ordinary, { atMs, fault }, { atMs: atMs + returnAfterMs - 1, fault: stall }].toSorted(
    (a, b) => a.atMs - b.atMs,
  );
  return { shape, plan: steps.map((step, number) => ({ ...step, number })) };
}

function crash(downMs: number): AgreementFault["fault"] {
  return { kind: "restart", target: 0, exit: "power", downMs };
}

/** Draws faults for the seconds in which a member joins or restored members first meet. Most are short crashes. */
function drawInterruptions(random: RandomStream, { atMs, fault }: TimedFault): TimedFault[] {
  if (!["restore", "loseDisk", "addMember"].includes(fault.kind)) return [];
  return Array.from({ length: random.pick([0, 0, 1, 4]) }, () => {
    const target = drawTarget(random);
    return {
      atMs: atMs + RECOVERY_DELAY_MS + random.below(random.pick([1_000, 3_000])),
      fault: random.pick<Fault>([
        { kind: "restart", target, exit: "power", downMs: random.between(10, 1_000) },
        { kind: "crashInDiskOperation", target, nth: random.between(1, 30) },
        FAULTS[random.below(FAULTS.length)]!(random, target),
      ]),
    };
  });
}

/** Whether the invariants are meant to hold if an ordinary fault joins a scenario. */
function isTolerable(fault: Fault, { state }: Shape, recoveryCount: number): boolean {
  // A lost machine and a lost disk can be a majority.
  if (fault.kind === "loseMachine") return false;
  // `auto` replaces only a member with the same peer URLs.
  if (fault.kind === "updateMember") return state !== "auto";
  // The index floor requires that a second recovery sees a later wall clock time than the first.
  if (fault.kind === "clockJump")
    return recoveryCount < 2 || Math.abs(fault.offsetMs) < RECOVERY_DELAY_MS / 2;
  return fault.kind !== "clockResetAtBoot" || recoveryCount < 2;
}

/** Disks are lost while the cluster grows. */
function* churn(random: RandomStream, { state }: Shape): ReturnType<Scenario> {
  for (let i = random.between(1, 4); i > 0; i--)
    yield [random.below(PLAN_END_MS), loseDisk(random, drawTarget(random))];
  const atMs = random.below(PLAN_END_MS);
  if (state === "new") yield [atMs, { kind: "startUnadded", durationMs: random.between(2_000, 6_000) }];
  for (let i = random.below(3); i > 0; i--) yield [atMs, { kind: "addMember", crashAt: drawCrash(random) }];
}

/** All machines lose power and one its disk. It returns first, with members that missed the latest writes. */
function* outage(random: RandomStream, { memberCount, startSpreadMs }: Shape): ReturnType<Scenario> {
  const first = random.below(memberCount);
  const lagAtMs = startSpreadMs + random.between(500, 3_000);
  const atMs = lagAtMs + 3_000;
  for (let i = 1; i < memberCount; i++) {
    const [fromMs, untilMs] =
      i < memberCount / 2
        ? [lagAtMs, atMs + random.below(4_000)]
        : [atMs, atMs + random.between(2_000, 9_000)];
    yield [
      fromMs,
      { kind: "restart", target: first + i, exit: random.pick(["kill", "power"]), downMs: untilMs - fromMs },
    ];
  }
  yield [atMs, loseDisk(random, first)];
}

/** Two restores, each of any earlier backup. */
function* restores(random: RandomStream): ReturnType<Scenario> {
  for (const fromMs of [1_500, 3_000, 8_000])
    yield [fromMs + random.below(1_000), { kind: "backup", target: drawTarget(random) }];
  yield [random.between(4_500, 5_500), restore(random)];
  yield [random.between(7_000, 11_000), restore(random)];
  yield [random.between(12_000, PLAN_END_MS), loseDisk(random, drawTarget(random))];
}

/** One member survives, often one that was cut off before. Another loss follows the recovery. */
function* quorumLoss(random: RandomStream): ReturnType<Scenario> {
  const force = (target: number): Fault => ({ kind: "forceNewCluster", target, crashAt: drawCrash(random) });
  const target = random.below(3);
  const atMs = random.between(4_000, 6_000);
  yield [3_000, { kind: "backup", target: "leader" }];
  if (random.chance(0.7)) yield [atMs - random.below(2_500), { kind: "isolate", target, durationMs: 2_500 }];
  yield [atMs, force(target)];
  const next = random.pick([force(random.below(3)), restore(random), loseDisk(random, target)]);
  yield [random.between(11_000, PLAN_END_MS), next];
}

function loseDisk(random: RandomStream, target: Target): Fault {
  const [downMs, replaceAfterMs] = [random.between(10, 1_000), random.between(1_000, 7_000)];
  return { kind: "loseDisk", target, downMs, replaceAfterMs, crashAt: drawCrash(random) };
}

function restore(random: RandomStream): Fault {
  const [target, backup] = [random.below(60), random.below(6)];
  return { kind: "restore", target, backup, isOnAll: random.chance(0.5), crashAt: drawCrash(random) };
}

function drawCrash(random: RandomStream): number {
  return random.pick([0, random.between(1, 100)]);
}
