// Runs applications that use the real @kv/client alongside the other workloads, and injects their faults.

import type { Recoveries } from "../recoveries.ts";
import { Fleet, tolerateOutage } from "./fleet.ts";
import { Holders, SKEW_LIMIT_MS } from "./holders.ts";
import { isHarmless, type ClientAction, type ClientFault } from "./plan.ts";
import { Views } from "./views.ts";

const SAMPLE_INTERVAL_MS = 50;
/** Once the members have converged, every view must be current and every waiter served within this time. */
const SETTLED_WITHIN_MS = 40_000;

/** All applications and their checks. */
export class Applications {
  readonly #fleet: Fleet;
  readonly #views: Views;
  readonly #holders: Holders;
  #isStopped = false;

  constructor(recoveries: Recoveries, actions: readonly ClientAction[]) {
    this.#fleet = new Fleet(recoveries);
    this.#views = new Views(this.#fleet);
    this.#holders = new Holders(this.#fleet, !actions.every(isHarmless));
    this.#sample();
  }

  inject(fault: ClientFault): void {
    const { world, cluster, http, applications } = this.#fleet;
    const { host, process, name } =
      applications[("target" in fault ? fault.target : 0) % applications.length]!;
    world.count(fault.kind);
    world.record(JSON.stringify(fault));
    switch (fault.kind) {
      case "badGateway":
        return http.failBalancer(fault.durationMs);
      case "tlsProxyOutage":
        return http.failTlsProxy(fault.durationMs);
      case "passwordChange":
        for (const { login } of applications) login.change(fault.durationMs);
        return;
      case "hungStreamDisk":
        return http.streaming?.disk.hang(fault.durationMs);
      case "slowResponses":
        return http.slowDown(fault.durationMs, fault.delayMs);
      case "lateRefresh":
        return http.delayRefreshes(fault.delayMs);
      case "evict":
        return this.#holders.evict(fault.target);
      case "recreate":
        return void this.#holders.recreate(fault.delayMs).catch(tolerateOutage);
      case "blockEventLoop":
        world.trace(`${name} is blocked`);
        return process.pause(fault.durationMs);
      case "isolateClient":
        world.trace(`${name} is isolated`);
        for (const to of cluster.machines)
          cluster.network.block({ kind: "dials", from: host, to }, fault.durationMs);
    }
  }

  /** Checks that the applications recover from the faults, and then stops them. */
  async settle(): Promise<void> {
    const { world, applications } = this.#fleet;
    let deadlineMs = world.nowMs + SETTLED_WITHIN_MS;
    const unsettled = (): string[] => [...this.#views.unsettled, ...this.#holders.unsettled];
    while (unsettled().length > 0) {
      if (world.nowMs > deadlineMs && this.#maybeSyncClocks()) deadlineMs += SETTLED_WITHIN_MS;
      if (world.nowMs > deadlineMs)
        world.violate("client-liveness", `${unsettled().join(", ")} did not recover`);
      await world.sleep(SAMPLE_INTERVAL_MS);
    }
    this.#isStopped = true;
    for (const { process } of applications) process.exit();
  }

  /** Ends clock skew beyond what the guarantees assume, under which a key can expire as soon as it is written. */
  #maybeSyncClocks(): boolean {
    const { cluster, world } = this.#fleet;
    const offsets = cluster.machines.map(({ clockOffsetMs }) => clockOffsetMs);
    const latestMs = Math.max(...offsets);
    if (latestMs - Math.min(...offsets) <= SKEW_LIMIT_MS) return false;
    world.record("clocks are synchronized");
    for (const machine of cluster.machines) cluster.setClock(machine, latestMs);
    return true;
  }

  #sample(): void {
    if (this.#isStopped) return;
    this.#fleet.world.after(SAMPLE_INTERVAL_MS, () => this.#sample());
    this.#views.sample();
    this.#holders.sample();
  }
}
