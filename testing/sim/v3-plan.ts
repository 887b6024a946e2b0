// Takes an ordinary or lifecycle plan to feature level 3, and adds clients of all three APIs on the same keys.

import { drawTarget, TXN_KINDS, type Action, type Operation, type Shape, type Step } from "./plan.ts";
import type { RandomStream } from "./shared.ts";

const OPERATION_COUNT = 60;
/** The operator repeats the upgrade at this interval, because it fails while a member is unreachable. */
const UPGRADE_INTERVAL_MS = 700;

const V3_KINDS = [
  "v3Register",
  "v3Register",
  "v3Register",
  "kvRegister",
  "v3Transfer",
  "v3Read",
  "v3Read",
  "v3Grant",
  "v3Tree",
  "v3Tree",
  "v2Tree",
  "v2Tree",
] as const;

export type V3Kind = (typeof V3_KINDS)[number];

/** Whether a seed has such a plan, as two in eleven do. */
export function isV3Seed(seed: number): boolean {
  return seed % 11 === 3 || seed % 11 === 8;
}

/** A third of the clusters start at level 3, and the others are upgraded under load. Existing actions keep their numbers. */
export function withV3(
  random: RandomStream,
  usual: Shape,
  plan: readonly Action[],
): { shape: Shape; plan: Action[] } {
  const { planEndMs, options } = usual;
  const isUpgraded = random.chance(2 / 3);
  const initial = random.pick<Partial<Shape["options"]>>([{ featureLevel: 3 }, { initialFeatureLevel: 3 }]);
  const shape = { ...usual, hasV3: true, options: isUpgraded ? options : { ...options, ...initial } };
  const steps: (Step & { atMs: number })[] = [];
  const upgradeMs = isUpgraded ? random.below(planEndMs / 2) : 0;
  if (isUpgraded)
    for (let atMs = upgradeMs; atMs < planEndMs; atMs += UPGRADE_INTERVAL_MS)
      steps.push({ atMs, fault: { kind: "raiseLevel", target: drawTarget(random) } });
  const operate = (atMs: number, kind: Operation["kind"] = random.pick(V3_KINDS)): void => {
    const timeoutMs = random.pick([300, 1_000, 10_000]);
    const operation = { kind, target: random.below(60), variant: random.below(1_000), timeoutMs };
    steps.push({ atMs: Math.min(planEndMs, Math.max(0, atMs)), operation });
  };
  for (let i = 0; i < OPERATION_COUNT; i++) operate(random.between(upgradeMs, planEndMs));
  // Some keys predate the upgrade, and some requests race with it.
  for (let i = 0; i < 4; i++) operate(random.below(upgradeMs + 1), "v2Tree");
  for (let i = 0; i < 6; i++) operate(upgradeMs + random.between(-10, 100));
  for (const { atMs } of plan.filter((action) => "fault" in action)) operate(atMs - random.below(30));
  if (options.featureLevel === 0)
    for (let i = 0; i < 20; i++) operate(random.between(upgradeMs, planEndMs), random.pick(TXN_KINDS));
  return {
    shape: { ...shape, hasTinyLog: random.chance(0.75), hasBinaryValues: random.chance(2 / 3) },
    plan: [...plan, ...steps.map((step, i) => ({ ...step, number: plan.length + i }))],
  };
}

/** Crashes members during the first two attempts to raise the level, in two plans of three. */
export function withUpgradeCrashes(
  random: RandomStream,
  { shape, plan }: { shape: Shape; plan: Action[] },
): { shape: Shape; plan: Action[] } {
  const attempts = plan.filter((action) => "fault" in action && action.fault.kind === "raiseLevel");
  const first = attempts.toSorted((a, b) => a.atMs - b.atMs).slice(0, random.pick([0, 2, 2]));
  const steps = first.map(({ atMs }) => {
    const [target, exit, downMs] = [drawTarget(random), "kill", random.between(50, 600)] as const;
    const soonMs = Math.min(shape.planEndMs, atMs + random.between(0, 4 * shape.latencyMs + 10));
    return random.pick<Step & { atMs: number }>([
      // The next disk operations write the format record and the entry.
      { atMs, fault: { kind: "crashInDiskOperation", target, nth: random.between(1, 6) } },
      { atMs: soonMs, fault: { kind: "restart", target, exit, downMs } },
      { atMs: soonMs, fault: { kind: "restartAll", exit, downMs } },
    ]);
  });
  return { shape, plan: [...plan, ...steps.map((step, i) => ({ ...step, number: plan.length + i }))] };
}
