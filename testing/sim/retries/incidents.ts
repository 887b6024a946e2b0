// Records when the cluster was in a state that may make a call fail.

import type { Recoveries } from "../recoveries.ts";

/** `quorumLoss` means that most members' processes are down, and `recovery` that no recovered member is ready yet. */
export type Incident = "quorumLoss" | "recovery";

/** Watches the current cluster after each step. */
export class Incidents {
  readonly #lastSeenMs = new Map<Incident, number>();

  constructor(recoveries: Recoveries) {
    const { world } = recoveries.cluster;
    world.afterEachStep(() => {
      const { running, members, generation, firstReady } = recoveries.cluster;
      const servingCount = running.filter(({ isStopping }) => !isStopping).length;
      if (servingCount <= members.length / 2) this.#lastSeenMs.set("quorumLoss", world.nowMs);
      if (generation > 0 && firstReady === null) this.#lastSeenMs.set("recovery", world.nowMs);
    });
  }

  /** Returns the incidents that have lasted until a time, or have begun since. */
  since(timeMs: number): Incident[] {
    return [...this.#lastSeenMs].filter(([, seenMs]) => seenMs >= timeMs).map(([incident]) => incident);
  }
}
