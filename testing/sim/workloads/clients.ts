// Sends client requests to members, with timeouts, and checks the invariants that hold for any request.
// Clients reach every running member, also across a partition, so that they can observe a stale leader.

import { NONE } from "@kv/raft";
import { ErrorCode, EtcdError } from "@kv/store";
import { requestTimeoutMs } from "../../../packages/server/src/config/config.ts";
import { KvError } from "../../../packages/server/src/errors/kv-error.ts";
import { GrpcStatus } from "../../../packages/server/src/errors/v3-error.ts";
import type { RequestContext } from "../../../packages/server/src/api/server-api.ts";
import type { EtcdServer } from "../../../packages/server/src/server.ts";
import type { SimCluster } from "../cluster.ts";
import type { World } from "../environment/world.ts";
import type { Incarnation, Machine } from "../machine.ts";

/** A member must retry a lost proposal within this time after it has completed a later one. */
const RETRY_WITHIN_MS = 3_000;
/** A member detects a pause of this length, and then checks whether its clients still wait. */
const DETECTED_PAUSE_MS = 600;

/**
 * What a client knows about its request. After `unknown` it may take effect at any time. After `dropped` it must
 * never take effect: the member was down, or the client disconnected before the member could have proposed it.
 */
export type Outcome<T> =
  | { readonly kind: "ok"; readonly value: T; readonly from: Incarnation }
  | { readonly kind: "rejected"; readonly error: EtcdError | KvError | CallError; readonly from: Incarnation }
  | { readonly kind: "unknown" | "dropped" };

/** The error of a v3 call. `errorCode` is its gRPC status. */
export class CallError extends Error {
  readonly errorCode: number;
  /** Whether a write may still be applied. */
  readonly isUnknown: boolean;

  constructor(errorCode: number, message: string, isRejection: boolean) {
    super(message);
    this.isUnknown = errorCode === GrpcStatus.Unavailable && !isRejection;
    this.errorCode = errorCode;
  }
}

export interface CallOptions {
  readonly timeoutMs: number;
  /** Whether the request is a write. */
  readonly isWrite?: boolean;
}

/** The connection between all clients and all members. */
export class Clients {
  readonly #cluster: SimCluster;
  readonly #world: World;
  readonly #serverTimeoutMs: number;
  /** The start and end times of each member's successful writes. */
  readonly #writes = new Map<Incarnation, { readonly callMs: number; readonly returnMs: number }[]>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#world = cluster.world;
    this.#serverTimeoutMs = requestTimeoutMs(cluster.shape.options);
  }

  /** Calls `request` in the machine's process. The context's signal aborts after the timeout. */
  call<T>(
    { running: to }: Machine,
    { timeoutMs, isWrite = false }: CallOptions,
    request: (server: EtcdServer, context: RequestContext) => T | Promise<T>,
  ): Promise<Outcome<T>> {
    // A foreign member has no part in the history. generations.ts checks what it serves.
    if (to === null || to.isStopping || this.#cluster.isForeign(to))
      return Promise.resolve({ kind: "dropped" });
    const world = this.#world;
    const { process, server } = to;
    const callMs = world.nowMs;
    const controller = new AbortController();
    const leaderlessAt = server.leader === NONE ? server.metrics().leaderChanges : null;
    const isUnreadAtTimeout = process.pausedUntilMs - callMs > Math.max(timeoutMs, DETECTED_PAUSE_MS);
    return new Promise((resolve) => {
      let isSettled = false;
      const settle = (outcome: Outcome<T>): void => {
        isSettled = true;
        removeExitListener();
        resolve(outcome);
      };
      const removeExitListener = process.onExit(() => settle({ kind: "unknown" }));
      const send = async (): Promise<void> => {
        const outcome = await outcomeOf(to, () => request(server, controller));
        if (isSettled) return;
        world.count(
          outcome.kind === "ok"
            ? "requestSucceeded"
            : outcome.kind === "rejected"
              ? "requestRejected"
              : "requestFailed",
        );
        if (isWrite) this.#checkProgress(to, callMs, outcome);
        settle(outcome);
      };
      process.run(() => void send());
      world.after(timeoutMs, () => {
        if (isSettled) return;
        // A paused member reads the disconnect late, possibly after it has found a leader.
        const isPaused = process.pausedUntilMs > world.nowMs;
        const isDropped = isUnreadAtTimeout || (!isPaused && leaderlessAt === server.metrics().leaderChanges);
        world.count(isDropped && isWrite ? "writeAbandoned" : "clientTimedOut");
        process.run(() => controller.abort("timeout"));
        settle({ kind: isDropped ? "dropped" : "unknown" });
      });
    });
  }

  /** Checks that a write does not time out on a member that has long been completing later writes. */
  #checkProgress(member: Incarnation, callMs: number, outcome: Outcome<unknown>): void {
    const { nowMs } = this.#world;
    const writes = this.#writes.get(member) ?? [];
    this.#writes.set(member, writes);
    if (outcome.kind === "ok") writes.push({ callMs, returnMs: nowMs });
    if (outcome.kind !== "unknown" || nowMs - callMs < this.#serverTimeoutMs) return;
    // A member cannot tell whether a POSTed proposal was lost, or whether a snapshot contains a proposal.
    const { machine } = member;
    if (Math.max(machine.postedProposalAtMs, machine.restoredAtMs) >= callMs) return;
    const later = writes.filter((write) => write.callMs > callMs);
    const [first] = later;
    if (first === undefined || !later.some((write) => write.callMs > first.returnMs + RETRY_WITHIN_MS))
      return;
    this.#world.violate("lost-proposal", `${machine.name} never retried the write from ${callMs} ms`);
  }
}

async function outcomeOf<T>(from: Incarnation, request: () => T | Promise<T>): Promise<Outcome<T>> {
  try {
    return { kind: "ok", value: await request(), from };
  } catch (error) {
    if (!(error instanceof EtcdError || error instanceof KvError || error instanceof CallError)) throw error;
    return (error instanceof CallError ? error.isUnknown : error.errorCode === ErrorCode.RaftInternal)
      ? { kind: "unknown" }
      : { kind: "rejected", error, from };
  }
}
