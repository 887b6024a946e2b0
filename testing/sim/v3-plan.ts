// Takes an ordinary or lifecycle plan to feature level 2 or 3, and adds clients of all three APIs on the same keys.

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

/** A third of the clusters start at level 2, and the others are upgraded under load. Existing actions keep their numbers. */
export function withV3(
  random: RandomStream,
  usual: Shape,
  plan: readonly Action[],
): { shape: Shape; plan: Action[] } {
  const { planEndMs, options } = usual;
  const isUpgraded = random.chance(2 / 3);
  const initial = random.pick<Partial<Shape["options"]>>([{ featureLevel: 2 }, { initialFeatureLevel: 2 }]);
  const shape = { ...usual, hasV3: true, options: isUpgraded ? options : { ...options, ...initial } };
  const steps: (Step & { atMs: number })[] = [];
  const upgradeMs = isUpgraded ? random.below(planEndMs / 2) : 0;
  if (isUpgraded)
    for (let atMs = upgradeMs; atMs < planEndMs; atMs += UPGRADE_INTERVAL_MS)
      steps.push({ atMs, fault: { kind: "raiseLevel", target: drawTarget(random), level: 2 } });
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
    shape: { ...shape, hasTinyLog: random.chance(0.75) },
    plan: [...plan, ...steps.map((step, i) => ({ ...step, number: plan.length + i }))],
  };
}

/** Whether a seed's v3 plan continues to level 3, as two in three do. */
export function isLevel3Seed(seed: number): boolean {
  return seed % 3 !== 1;
}

/**
 * Takes the result of `withV3` to level 3. Half of the clusters that would start at level 2 start there, and the others are
 * upgraded under load. With `hasCrashes`, members crash during the first attempts.
 */
export function withLevel3(
  random: RandomStream,
  { shape: usual, plan }: { shape: Shape; plan: Action[] },
  hasCrashes: boolean,
): { shape: Shape; plan: Action[] } {
  const shape = { ...usual, hasBinaryValues: true };
  const { planEndMs, options } = shape;
  const setting = (["featureLevel", "initialFeatureLevel"] as const).find((name) => options[name] === 2);
  if (setting !== undefined && random.chance(0.5))
    return { shape: { ...shape, options: { ...options, [setting]: 3 } }, plan };

  const steps: (Step & { atMs: number })[] = [];
  const firstMs = random.between(Math.floor(planEndMs / 2), Math.floor(planEndMs * 0.75));
  for (let atMs = firstMs; atMs < planEndMs; atMs += UPGRADE_INTERVAL_MS) {
    steps.push({ atMs, fault: { kind: "raiseLevel", target: drawTarget(random), level: 3 } });
    if (!hasCrashes || atMs > firstMs + UPGRADE_INTERVAL_MS) continue;
    const [target, exit, downMs] = [drawTarget(random), "kill", random.between(50, 600)] as const;
    const soonMs = Math.min(planEndMs, atMs + random.between(0, 4 * shape.latencyMs + 10));
    steps.push(
      random.pick<Step & { atMs: number }>([
        // The next disk operations write the format record and the entry.
        { atMs, fault: { kind: "crashInDiskOperation", target, nth: random.between(1, 6) } },
        { atMs: soonMs, fault: { kind: "restart", target, exit, downMs } },
        { atMs: soonMs, fault: { kind: "restartAll", exit, downMs } },
      ]),
    );
  }
  return { shape, plan: [...plan, ...steps.map((step, i) => ({ ...step, number: plan.length + i }))] };
}
