// Runs a member's diagnostic checks, and tracks how long the member has been without a leader.

import type { Logger } from "@kv/http";
import { NONE, type NodeId } from "@kv/raft";
import type { Clock } from "../runtime/clock.ts";
import { describe, memberChecks, type MemberState } from "./checks.ts";
import { Diagnostics, type Check, type CheckPhase } from "./runner.ts";

/** Longer than an election with the default timeouts. */
const LEADERLESS_MS = 5_000;

export interface HealthMonitorDeps {
  readonly logger: Logger;
  readonly clock: Pick<Clock, "now" | "unixMs">;
  /** The checks of components that `MemberState` does not expose. */
  readonly builtInChecks?: readonly Check<MemberState>[];
  /** Additional checks. Each replaces the built-in check with the same code. */
  readonly checks?: readonly Check<MemberState>[];
}

/** The diagnostics of one member. `BackgroundTasks` drives it. */
export class HealthMonitor {
  readonly #member: Pick<MemberState, "server" | "config">;
  readonly #deps: HealthMonitorDeps;
  readonly #diagnostics: Diagnostics<MemberState>;
  #leader: NodeId = NONE;
  #leaderLost: { readonly atMs: number; readonly since: string } | null = null;

  constructor(member: Pick<MemberState, "server" | "config">, deps: HealthMonitorDeps) {
    const { logger, clock, builtInChecks = [], checks = [] } = deps;
    const replaced = checks.map(({ code }) => code);
    const builtIn = [...memberChecks(), ...builtInChecks].filter(({ code }) => !replaced.includes(code));
    this.#member = member;
    this.#deps = deps;
    this.#diagnostics = new Diagnostics([...builtIn, ...checks], logger, clock);
  }

  run(phase: CheckPhase, stallMs = 0): void {
    const { server } = this.#member;
    if (phase === "poll") this.#trackLeader();
    const self = server.members().find(({ id }) => id === server.id) ?? null;
    this.#diagnostics.run(phase, { ...this.#member, self, leaderless: this.#leaderless(), stallMs });
  }

  /** Logs a new leader by name, and the end of an outage. etcd's own election lines have only IDs. */
  #trackLeader(): void {
    const { clock, logger } = this.#deps;
    const { server } = this.#member;
    if (server.leader === NONE) {
      this.#leaderLost ??= { atMs: clock.now(), since: new Date(clock.unixMs()).toISOString() };
      return;
    }
    const outage = this.#leaderless();
    this.#leaderLost = null;
    if (server.leader === this.#leader && outage === null) return;
    this.#leader = server.leader;
    const leader = server.members().find(({ id }) => id === server.leader) ?? { id: server.leader, name: "" };
    const after =
      outage === null ? "" : `, after ${Math.round(outage.durationMs / 1_000)} s without a leader`;
    logger.info(`${describe([leader])} leads the cluster${after}`);
  }

  #leaderless(): MemberState["leaderless"] {
    if (this.#leaderLost === null) return null;
    const durationMs = Math.round(this.#deps.clock.now() - this.#leaderLost.atMs);
    return durationMs < LEADERLESS_MS ? null : { since: this.#leaderLost.since, durationMs };
  }
}
