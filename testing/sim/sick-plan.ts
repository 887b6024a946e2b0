// Draws a plan in which one member is sick while the others stay healthy. `SickMember` aims the faults at that member.

import { drawPlan, type Action, type Fault, type Shape, type Step, type Target } from "./plan.ts";
import type { RandomStream } from "./shared.ts";
import { withV3 } from "./v3-plan.ts";

/** The cluster has started by this time. */
export const SICK_FROM_MS = 3_000;
const PLAN_END_MS = 15_000;

const SICKNESSES = [
  "hungDisk",
  "slowDisk",
  "isolate",
  "hungDisk",
  "slowLinks",
  "corruptSnapshot",
  "slowDisk",
] as const;

type Inject = (atMs: number, fault: Fault) => void;

/** The seed selects the sickness and the feature level by a rule, so that 28 seeds in a row have every pair. */
export function drawSickness(
  random: RandomStream,
  usual: Shape,
  seed: number,
): { shape: Shape; plan: Action[] } {
  const kind = SICKNESSES[seed % SICKNESSES.length]!;
  const featureLevel: 0 | 3 = seed % 4 === 0 ? 0 : 3;
  // The follower needs a snapshot, and the next periodic one comes too late for it.
  const snapshots = kind === "corruptSnapshot" ? { snapshotCount: 150, snapshotCatchUpEntries: 0 } : {};
  const shape: Shape = {
    ...usual,
    planEndMs: PLAN_END_MS,
    options: { ...usual.options, ...snapshots, featureLevel },
  };
  const steps: (Step & { atMs: number })[] = drawPlan(random, shape).filter(
    (action) => "operation" in action,
  );
  const inject: Inject = (atMs, fault) => void steps.push({ atMs, fault });
  if (kind === "corruptSnapshot") drawCatchUp(random, inject);
  else drawStall(random, kind, inject);
  const plan = steps.toSorted((a, b) => a.atMs - b.atMs).map((step, number) => ({ ...step, number }));
  if (seed % 4 < 2 && random.chance(0.75)) return { shape, plan };
  // A cluster at level 0 is upgraded, often during the stall.
  const v3 = withV3(random, shape, plan);
  return featureLevel === 0 ? v3 : { ...v3, shape: { ...v3.shape, options: shape.options } };
}

/** A follower returns just after the leader's snapshot has become unreadable. */
function drawCatchUp(random: RandomStream, inject: Inject): void {
  const downMs = random.between(6_000, 8_000);
  inject(SICK_FROM_MS, { kind: "restart", target: "follower", exit: "kill", downMs });
  inject(SICK_FROM_MS + downMs - 1, { kind: "corruptSnapshot", target: "leader" });
}

function drawStall(
  random: RandomStream,
  kind: Exclude<(typeof SICKNESSES)[number], "corruptSnapshot">,
  inject: Inject,
): void {
  const target = random.pick<Target>(["leader", "follower"]);
  const [fromMs, durationMs] = [SICK_FROM_MS + random.below(1_000), random.between(6_000, 10_000)];
  if (kind === "slowDisk")
    inject(fromMs, { kind, target, durationMs, fsyncMs: random.pick([300, 1_500, 4_000]) });
  else if (kind === "slowLinks")
    inject(fromMs, { kind, target, durationMs, delayMs: random.pick([100, 300]) });
  else inject(fromMs, { kind, target, durationMs });

  const during = (): number => fromMs + random.between(500, durationMs);
  const crash = () => ({ exit: random.pick(["kill", "power"] as const), downMs: random.between(10, 2_000) });
  for (let count = random.pick([0, 0, 1, 2]); count > 0; count--)
    inject(during(), { kind: "restart", target, ...crash() });
  if (random.chance(0.15)) inject(during(), { kind: "restartAll", ...crash() });
  if (random.chance(0.15))
    inject(
      during(),
      random.pick<Fault>([
        { kind: "addMember", crashAt: 0 },
        { kind: "updateMember", target },
      ]),
    );
}
