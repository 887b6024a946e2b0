// Draws a simulation's cluster and its plan of faults and client operations. Any subset of a plan is a valid
// plan, which makes shrinking possible. An action that does not apply when it is due does nothing.

import type { ServerOptions } from "../../packages/server/src/config/config.ts";
import type { AgreementStep } from "./agreement-steps.ts";
import { drawSwarm, type RandomStream } from "./shared.ts";
import type { V3Kind } from "./v3-plan.ts";

const PLAN_END_MS = 10_000;

const OPERATION_COUNT = 90;
const FAULT_MAX_COUNT = 10;

/** The parts of a simulation that its plan does not change. */
export interface Shape {
  readonly memberCount: number;
  readonly latencyMs: number;
  /** No action starts after this time. */
  readonly planEndMs: number;
  /** Machines that start together do so within this time. */
  readonly startSpreadMs: number;
  /** The founders' --initial-cluster-state. With `existing`, each has `new` until it has run. */
  readonly state: "new" | "existing" | "auto";
  /** Whether v3 clients also write binary values. */
  readonly hasBinaryValues?: boolean;
  /** Whether the plan takes the cluster to feature level 3 and has v3 clients. */
  readonly hasV3?: boolean;
  /** Whether the change log, and the history in a snapshot, hold only about 25 events. */
  readonly hasTinyLog?: boolean;
  readonly options: Partial<ServerOptions> & { readonly electionMs: number };
}

/** A member by its position, modulo the member count, the current leader, or the first other member. */
export type Target = number | "leader" | "follower";

/** `kill` and `power` are crashes, and `stop` is a graceful shutdown. */
export type Exit = "kill" | "power" | "stop";

export type Fault = SimpleFault | AgreementFault;

type SimpleFault =
  | { readonly kind: "restart"; readonly target: Target; readonly exit: Exit; readonly downMs: number }
  | { readonly kind: "restartAll"; readonly exit: Exit; readonly downMs: number }
  | { readonly kind: "crashInDiskOperation"; readonly target: Target; readonly nth: number }
  /** The machine stays down until the others have shown that they work without it. */
  | { readonly kind: "loseMachine"; readonly target: Target }
  | { readonly kind: "pause" | "hungDisk" | "fullDisk"; readonly target: Target; readonly durationMs: number }
  | {
      readonly kind: "slowDisk";
      readonly target: Target;
      readonly durationMs: number;
      readonly fsyncMs: number;
    }
  /** The running process reads a wrong byte from each snapshot file that exists now. */
  | { readonly kind: "corruptSnapshot"; readonly target: Target }
  /** Each packet from or to the machine takes up to `delayMs` longer. */
  | {
      readonly kind: "slowLinks";
      readonly target: Target;
      readonly durationMs: number;
      readonly delayMs: number;
    }
  | { readonly kind: "isolate" | "firewall"; readonly target: Target; readonly durationMs: number }
  /** Separates the machines whose bit is set in `side` from the others. */
  | { readonly kind: "partition"; readonly side: number; readonly durationMs: number }
  | {
      readonly kind: "cutLink" | "cutOneWay";
      readonly from: Target;
      readonly to: Target;
      readonly durationMs: number;
    }
  | { readonly kind: "resetConnections"; readonly from: Target; readonly to: Target }
  | { readonly kind: "clockJump"; readonly target: Target; readonly offsetMs: number }
  /** The machine has no RTC battery: from now on, it boots with the time at which the simulation began. */
  | { readonly kind: "clockResetAtBoot"; readonly target: Target }
  /** The new member crashes in disk operation `crashAt`, unless that is 0. */
  | { readonly kind: "addMember"; readonly crashAt: number }
  /** The member restarts empty. Without `auto`, the operator replaces it after `replaceAfterMs`. */
  | {
      readonly kind: "loseDisk";
      readonly target: Target;
      readonly downMs: number;
      readonly replaceAfterMs: number;
      readonly crashAt: number;
    }
  /**
   * The cluster is created again with the same flags. Later the target's previous machine, which was off or suspended,
   * takes its address back for `durationMs`.
   */
  | {
      readonly kind: "recreate";
      readonly target: Target;
      readonly isSuspended: boolean;
      readonly returnAfterMs: number;
      readonly durationMs: number;
    }
  /** A machine that was never added runs with the state `new` and a list of all machines. */
  | { readonly kind: "startUnadded"; readonly durationMs: number }
  /** All disks are lost. Backup number `backup`, modulo their count, is restored on the target or on all founders. */
  | {
      readonly kind: "restore";
      readonly target: Target;
      readonly backup: number;
      readonly isOnAll: boolean;
      readonly crashAt: number;
    }
  /** All disks are lost except that of the target. */
  | { readonly kind: "forceNewCluster"; readonly target: Target; readonly crashAt: number }
  | { readonly kind: "raiseLevel"; readonly target: Target }
  | { readonly kind: "backup"; readonly target: Target }
  | { readonly kind: "removeMember" | "updateMember"; readonly target: Target };

/**
 * Waits until a member reaches a step of the floor agreement, then injects `fault` on that member, on one other
 * member, on all others or on all. The target of `fault` is ignored.
 */
export interface AgreementFault {
  readonly kind: "duringAgreement";
  readonly step: AgreementStep;
  readonly victims: "it" | "other" | "others" | "all";
  readonly fault: Extract<SimpleFault, { target: Target }>;
}

const OPERATION_KINDS = [
  "write",
  "write",
  "cas",
  "cas",
  "read",
  "read",
  "localRead",
  "append",
  "ttl",
  "refresh",
  "checkExpiry",
  "delete",
] as const;

/** At feature level 3, these take the place of about half of the v2 operations. */
export const TXN_KINDS = [
  "transfer",
  "transfer",
  "transfer",
  "overwrite",
  "overwrite",
  "grant",
  "grant",
  "renew",
  "renew",
  "renew",
  "revoke",
] as const;

/** A client request. The client retries it once on the next member if it gets no response. */
export interface Operation {
  readonly kind:
    | (typeof OPERATION_KINDS | typeof TXN_KINDS)[number]
    | V3Kind
    | "watch"
    | "poll"
    | "burst"
    | "barrierRead";
  readonly target: number;
  /** Selects the key, and other details that depend on the kind. */
  readonly variant: number;
  readonly timeoutMs: number;
}

/** A scheduled action. `number` identifies it within the plan. */
export type Action = { readonly number: number; readonly atMs: number } & Step;
export type Step = { readonly fault: Fault } | { readonly operation: Operation };

export function drawShape(random: RandomStream, seed: number): Shape {
  return {
    memberCount: random.pick([3, 3, 3, 3, 4, 5]),
    latencyMs: random.pick([1, 1, 10, 40]),
    planEndMs: PLAN_END_MS,
    startSpreadMs: 100,
    state: "new",
    options: {
      electionMs: random.pick([500, 1_000]),
      snapshotCount: random.pick([20, 50, 50, 10_000]),
      snapshotCatchUpEntries: random.pick([0, 5, 5_000]),
      walSegmentBytes: random.pick([4_096, 65_536]),
      maxSnapshots: random.pick([1, 5]),
      maxWals: random.pick([1, 5]),
      initialClusterToken: `token-${random.below(1_000)}`,
      // Two seeds in five. A rule instead of a draw shows which regression seeds run at which level.
      featureLevel: seed % 5 === 2 || seed % 5 === 4 ? 3 : 0,
    },
  };
}

export function drawPlan(random: RandomStream, { options, planEndMs }: Shape): Action[] {
  const kinds: readonly [Operation["kind"], ...Operation["kind"][]] =
    options.featureLevel === 3 ? [...OPERATION_KINDS, ...TXN_KINDS] : OPERATION_KINDS;
  const steps: (Step & { atMs: number })[] = [];
  const at = (): number => random.below(planEndMs);
  const operate = (atMs: number, kind: Operation["kind"] = random.pick(kinds)): void => {
    const timeoutMs = random.pick([300, 1_000, 10_000]);
    const operation = { kind, target: random.below(60), variant: random.below(1_000), timeoutMs };
    steps.push({ atMs: Math.max(0, atMs), operation });
  };
  const inject = (atMs: number, fault: Fault): void => {
    steps.push({ atMs, fault });
    // Most bugs need a request in flight when the fault begins or ends.
    const durationMs = "durationMs" in fault ? fault.durationMs : "downMs" in fault ? fault.downMs : 0;
    for (let i = 0; i < 2; i++) operate(atMs - random.below(random.pick([3, 30])));
    for (let i = 0; i < 2; i++) operate(Math.min(planEndMs, atMs + durationMs + random.below(30)));
  };
  for (let i = 0; i < OPERATION_COUNT; i++) operate(at());
  for (const kind of ["watch", "poll"] as const) operate(random.below(2_000), kind);
  if (random.chance(0.02)) operate(at(), "burst");
  const isReplacing = random.chance(0.12);
  if (isReplacing) drawReplacement(random, inject);
  if (!isReplacing || random.chance(0.3)) {
    drawSwarm(random, FAULTS, { share: 0.22, maxCount: FAULT_MAX_COUNT }, (draw) => {
      // The first start has its own failure modes.
      inject(random.chance(0.05) ? random.below(200) : at(), draw(random, drawTarget(random)));
    });
  }
  return steps.toSorted((a, b) => a.atMs - b.atMs).map((step, number) => ({ ...step, number }));
}

/**
 * Adds attempts to raise the feature level, and reads through the read barrier. Half of them start around a
 * fault. The plan's own actions keep their numbers.
 */
export function withLevelActions(plan: readonly Action[], random: RandomStream): Action[] {
  const faults = plan.filter((action) => "fault" in action);
  const at = (): number =>
    faults.length > 0 && random.chance(0.5)
      ? Math.min(
          PLAN_END_MS,
          Math.max(
            0,
            faults[random.below(faults.length)]!.atMs + random.between(-30, random.pick([5, 1_500])),
          ),
        )
      : random.below(PLAN_END_MS);
  const added: (Step & { atMs: number })[] = [];
  for (let i = 0; i < 2; i++)
    added.push({ atMs: at(), fault: { kind: "raiseLevel", target: drawTarget(random) } });
  for (let i = 0; i < 30; i++) {
    const timeoutMs = random.pick([300, 10_000]);
    const operation = { target: random.below(60), variant: random.below(1_000), timeoutMs };
    added.push({ atMs: at(), operation: { kind: "barrierRead", ...operation } });
  }
  return [...plan, ...added.map((step, i) => ({ ...step, number: plan.length + i }))];
}

/** Replaces members while member 0 is down, so that it returns to a cluster of members that it does not know. */
function drawReplacement(random: RandomStream, inject: (atMs: number, fault: Fault) => void): void {
  inject(1_500, { kind: "restart", target: 0, exit: "kill", downMs: random.between(4_000, 8_000) });
  for (let i = random.between(1, 2); i > 0; i--) {
    inject(1_600 + 2 * i, { kind: "addMember", crashAt: 0 });
    inject(1_601 + 2 * i, { kind: "removeMember", target: 1 });
  }
  if (random.chance(0.5)) inject(random.between(4_000, 6_000), { kind: "loseMachine", target: "leader" });
}

export function drawTarget(random: RandomStream): Target {
  return random.chance(0.35) ? "leader" : random.below(60);
}

const duration = (random: RandomStream): number => random.between(20, random.pick([1_000, 3_000, 7_000]));
const exit = (random: RandomStream): Exit => random.pick(["kill", "power", "stop"]);

export const FAULTS: readonly ((random: RandomStream, target: Target) => Fault)[] = [
  (random, target) => ({ kind: "restart", target, exit: "kill", downMs: duration(random) }),
  (random, target) => ({ kind: "restart", target, exit: "power", downMs: duration(random) }),
  (random, target) => ({ kind: "restart", target, exit: "stop", downMs: duration(random) }),
  (random) => ({ kind: "restartAll", exit: exit(random), downMs: random.between(10, 1_000) }),
  (random, target) => ({ kind: "crashInDiskOperation", target, nth: random.between(1, 50) }),
  (_, target) => ({ kind: "loseMachine", target }),
  (random, target) => ({ kind: "pause", target, durationMs: duration(random) }),
  (random, target) => ({ kind: "hungDisk", target, durationMs: duration(random) }),
  (random, target) => ({ kind: "fullDisk", target, durationMs: duration(random) }),
  (random, target) => ({
    kind: "slowDisk",
    target,
    durationMs: 5_000,
    fsyncMs: random.pick([30, 300, 1_500]),
  }),
  (random, target) => ({ kind: "isolate", target, durationMs: duration(random) }),
  (random, target) => ({ kind: "firewall", target, durationMs: duration(random) }),
  (random) => ({ kind: "partition", side: random.between(1, 30), durationMs: duration(random) }),
  (random, from) => ({ kind: "cutLink", from, to: drawTarget(random), durationMs: duration(random) }),
  (random, from) => ({ kind: "cutOneWay", from, to: drawTarget(random), durationMs: duration(random) }),
  (random, from) => ({ kind: "resetConnections", from, to: drawTarget(random) }),
  (random, target) => ({
    kind: "clockJump",
    target,
    offsetMs: random.between(-100, 100) * random.pick([5, 50, 36_000]),
  }),
  (_, target) => ({ kind: "clockResetAtBoot", target }),
  (random) => ({ kind: "addMember", crashAt: random.pick([0, random.between(1, 50)]) }),
  (random, target) => ({ kind: random.pick(["removeMember", "removeMember", "updateMember"]), target }),
];
