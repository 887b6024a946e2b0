// Draws what happens in one simulation of repeated writes. Each hazard is drawn independently, so some seeds combine them.

import { SESSION_LIMITS } from "../../../packages/store/src/sessions/session-table.ts";
import { drawShape, drawTarget, type Fault, type Shape, type Target } from "../plan.ts";
import type { RandomStream } from "../shared.ts";

/** Faults start, and the network loses messages, for this long after the cluster is set up. */
export const FAULTY_MS = 2_000;
/** Outlasts the client's default deadline for a write. */
const OUTAGE_MS = 31_000;

/** The hazards of one simulation. Times count from the end of the setup. */
export interface RetryPlan {
  readonly shape: Shape;
  readonly faults: readonly { readonly atMs: number; readonly fault: Fault }[];
  /** Whether all members are down for longer than a call waits. */
  readonly hasOutage: boolean;
  readonly hasAuth: boolean;
  /** Whether some values are too large for a stored outcome. */
  readonly hasLargeValues: boolean;
  /** Whether some losses reset no connection, so that the client waits for its timeout. */
  readonly hasSilentLosses: boolean;
  /** The number of endpoints at which a proxy drops the first application's write IDs. */
  readonly proxiedCount: number;
  /** When the cluster rises from feature level 3 to 4. With null, it starts at level 4. */
  readonly riseAtMs: number | null;
  /** When a member's disk slows down. The member loses power once it has applied a write before its fsync. */
  readonly crashAheadAtMs: number | null;
  /** A period in which members reject writes before they propose them. */
  readonly restriction: { readonly kind: "quota" | "revocation"; readonly atMs: number } | null;
  /** Lower limits for the session table. */
  readonly limits: Partial<typeof SESSION_LIMITS>;
}

export function drawRetryPlan(random: RandomStream, seed: number): RetryPlan {
  const at = (): number => random.below(FAULTY_MS);
  const maybeAt = (probability: number): number | null => (random.chance(probability) ? at() : null);
  const faults = Array.from({ length: random.below(4) }, () => ({
    atMs: at(),
    fault: drawFault(random, drawTarget(random)),
  }));
  const disaster = random.chance(0.25) ? random.pick(["outage", "restore", "force"] as const) : null;
  if (disaster === "outage")
    faults.push({ atMs: FAULTY_MS - 1, fault: { kind: "restartAll", exit: "kill", downMs: OUTAGE_MS } });
  if (disaster === "force")
    faults.push({ atMs: at(), fault: { kind: "forceNewCluster", target: drawTarget(random), crashAt: 0 } });
  if (disaster === "restore") {
    const restore = { kind: "restore", target: 0, backup: 0, isOnAll: true, crashAt: 0 } as const;
    faults.push({ atMs: at() / 2, fault: { kind: "backup", target: "leader" } });
    faults.push({ atMs: (FAULTY_MS + at()) / 2, fault: restore });
  }

  const hasAuth = random.chance(0.5);
  const riseAtMs = maybeAt(0.15);
  // A forced member cannot be joined if it restarts with a new, unstarted peer and an uncommitted account change.
  const kind = hasAuth && disaster !== "force" && random.chance(0.6) ? "revocation" : "quota";
  const lowLimits = random.pick([
    { idleMs: 300 },
    { idleMs: 1_000 },
    { sessionBytes: 1_000 },
    { outcomeBytes: 2_000 },
  ]);
  return {
    shape: drawCluster(random, seed, riseAtMs !== null),
    faults,
    hasOutage: disaster === "outage",
    hasAuth,
    hasLargeValues: random.chance(0.15),
    hasSilentLosses: random.chance(0.1),
    proxiedCount: random.chance(0.2) ? random.between(1, 3) : 0,
    riseAtMs,
    crashAheadAtMs: maybeAt(0.3),
    restriction: random.chance(0.35) ? { kind, atMs: at() } : null,
    limits: random.chance(0.35) ? lowLimits : {},
  };
}

/** Applies a plan's limits to all members, and returns a function that restores the defaults. */
export function lowerSessionLimits({ limits }: RetryPlan): () => void {
  const defaults = { ...SESSION_LIMITS };
  Object.assign(SESSION_LIMITS, limits);
  return () => void Object.assign(SESSION_LIMITS, defaults);
}

function drawCluster(random: RandomStream, seed: number, startsAtLevel3: boolean): Shape {
  const shape = drawShape(random, seed);
  const level = startsAtLevel3
    ? ({ initialFeatureLevel: 0, featureLevel: 3 } as const)
    : { featureLevel: undefined };
  const snapshots = {
    snapshotCount: random.pick([15, 30, 10_000]),
    snapshotCatchUpEntries: random.pick([0, 5]),
  };
  return { ...shape, memberCount: 3, options: { ...shape.options, ...level, ...snapshots } };
}

/** Draws a fault that ends long before a call's deadline. */
function drawFault(random: RandomStream, target: Target): Fault {
  const durationMs = random.between(20, 1_500);
  const exit = random.pick(["kill", "power", "stop"] as const);
  return random.pick<Fault>([
    { kind: "restart", target, exit, downMs: durationMs },
    { kind: "restart", target, exit, downMs: durationMs },
    { kind: "restartAll", exit, downMs: random.between(10, 500) },
    { kind: "crashInDiskOperation", target, nth: random.between(1, 30) },
    { kind: "isolate", target, durationMs },
    { kind: random.pick(["pause", "hungDisk"]), target, durationMs },
    { kind: "cutOneWay", from: target, to: drawTarget(random), durationMs },
    { kind: "resetConnections", from: target, to: drawTarget(random) },
  ]);
}
