// Adds the faults that concern applications to a plan: those between a client and the cluster, and outages that
// outlast the client's timeouts.

import { drawTarget, type Action, type Fault, type Shape } from "../plan.ts";
import type { RandomStream } from "../shared.ts";
import { TTL_MS } from "./holders.ts";
import { SILENT_LIMIT_MS } from "./views.ts";

/** A fault outside the cluster. `target` is a position among the applications or holders, modulo their count. */
export type ClientFault =
  /** The load balancer closes its connections and returns 502, for half of the requests after forwarding them. */
  | { readonly kind: "badGateway"; readonly durationMs: number }
  /** Hangs the disk of a member that streams through the load balancer, which a random target seldom is. */
  | { readonly kind: "hungStreamDisk"; readonly durationMs: number }
  | { readonly kind: "slowResponses"; readonly durationMs: number; readonly delayMs: number }
  | {
      readonly kind: "blockEventLoop" | "isolateClient";
      readonly target: number;
      readonly durationMs: number;
    }
  /** From now on, a member stalls for `delayMs` before it proposes the first TTL refresh of each key. */
  | { readonly kind: "lateRefresh"; readonly delayMs: number }
  /** A TLS proxy in front of the load balancer resets its connections, or presents its fallback certificate. */
  | { readonly kind: "tlsProxyOutage"; readonly durationMs: number }
  /** The passwords change, and for `durationMs` the secret store fails, hangs or returns the old ones. */
  | { readonly kind: "passwordChange"; readonly durationMs: number }
  /** An operator deletes a holder's key. */
  | { readonly kind: "evict"; readonly target: number }
  /** An operator deletes the key of the lock's holder, and undoes that after `delayMs`. */
  | { readonly kind: "recreate"; readonly delayMs: number };

type Step = { readonly atMs: number } & ({ readonly clientFault: ClientFault } | { readonly fault: Fault });

/** An action of a simulation that may have applications. */
export type ClientAction = Action | (Step & { readonly number: number });

const QUORUM_LOSS_MS = 7_000;
const STALL_MS = SILENT_LIMIT_MS + 3_000;

export function withClientFaults(
  random: RandomStream,
  shape: Shape,
  plan: readonly Action[],
): { shape: Shape; plan: ClientAction[] } {
  const scenario = random.pick(["usual", "usual", "usual", "usual", "usual", "slow", "quorumLoss", "stall"]);
  let { planEndMs } = shape;
  const steps: Step[] = [];
  if (scenario === "quorumLoss") {
    for (let target = 1; target < shape.memberCount; target++)
      steps.push({
        atMs: planEndMs,
        fault: { kind: "restart", target, exit: "kill", downMs: QUORUM_LOSS_MS },
      });
    planEndMs += QUORUM_LOSS_MS + 3_000;
  } else if (scenario === "stall") {
    const kind = random.pick(["hungDisk", "hungDisk", "isolate", "pause"] as const);
    const fault = { kind, target: drawTarget(random), durationMs: STALL_MS };
    const clientFault = { kind: "hungStreamDisk", durationMs: STALL_MS } as const;
    steps.push({ atMs: planEndMs, ...(kind === "hungDisk" ? { clientFault } : { fault }) });
    planEndMs += STALL_MS;
  }
  for (let i = random.between(1, 6); i > 0; i--) {
    const atMs = random.below(planEndMs);
    const durationMs = Math.min(planEndMs - atMs, random.between(100, 2 * TTL_MS));
    const target = random.below(60);
    const slow = {
      kind: "slowResponses",
      durationMs,
      delayMs: random.between(TTL_MS / 6, TTL_MS / 4),
    } as const;
    const clientFault = random.pick<ClientFault>([
      slow,
      { kind: "badGateway", durationMs },
      { kind: "blockEventLoop", target, durationMs },
      { kind: "isolateClient", target, durationMs },
      { kind: "evict", target },
    ]);
    steps.push({ atMs, clientFault: scenario === "slow" ? slow : clientFault });
  }
  if (scenario === "usual" && random.chance(0.5))
    steps.push({
      atMs: random.below(planEndMs),
      clientFault: { kind: "recreate", delayMs: random.below(TTL_MS / 6) },
    });
  if (scenario === "usual" && random.chance(0.2))
    steps.push({
      atMs: 0,
      clientFault: { kind: "lateRefresh", delayMs: TTL_MS + random.below(TTL_MS / 3) },
    });
  for (const kind of ["tlsProxyOutage", "passwordChange"] as const) {
    if (scenario !== "usual" || !random.chance(0.25)) continue;
    const atMs = random.below(planEndMs);
    const durationMs = Math.min(planEndMs - atMs, random.between(100, 2 * TTL_MS));
    steps.push({ atMs, clientFault: { kind, durationMs } });
  }
  const kept = scenario === "slow" ? plan.filter(isHarmless) : plan;
  const added = steps.map((step, i) => ({ ...step, number: plan.length + i }));
  return { shape: { ...shape, planEndMs }, plan: [...kept, ...added] };
}

/** Whether every renewal still succeeds in time despite this action. */
export function isHarmless(action: ClientAction): boolean {
  return "operation" in action || ("clientFault" in action && action.clientFault.kind === "slowResponses");
}
