// Waits for the steps of the floor agreement, which follows a restore on all members. Most of its states last a
// few milliseconds, so a fault at a random time would miss them.

import { AGREEMENT_PATH } from "../../packages/server/src/replication/recovery/floor-agreement.ts";
import type { SimCluster } from "./cluster.ts";
import type { Incarnation, Machine } from "./machine.ts";

const POLL_MS = 1;
/** Only the agreement's snapshot takes a term or a raft index this far. */
const JUMPED = 2 ** 20;

const hasSnapshot = ({ server }: Incarnation): boolean => server.raftIndex > JUMPED;
const leads = ({ server }: Incarnation): boolean => server.leader === server.id;

/** The conditions that a fault can wait for, in their usual order. */
const STEPS = {
  floorApplied: ({ server }) => server.peek(AGREEMENT_PATH)?.includes("/") === true,
  termJumped: ({ server }) => server.raftTerm > JUMPED,
  snapshotInstalled: hasSnapshot,
  leaderWithoutSnapshot: (member) => leads(member) && member.server.raftTerm > JUMPED && !hasSnapshot(member),
  leaderWithSnapshot: (member) => leads(member) && hasSnapshot(member),
} satisfies Record<string, (member: Incarnation) => boolean>;

export type AgreementStep = keyof typeof STEPS;

/** Resolves to the first machine that reaches the step, or to null if the agreement or the faults end before. */
export async function awaitStep(cluster: SimCluster, step: AgreementStep): Promise<Machine | null> {
  const { world, shape } = cluster;
  while (world.nowMs < shape.planEndMs && cluster.firstReady === null) {
    const member = cluster.running.find(STEPS[step]);
    if (member !== undefined) return member.machine;
    await world.sleep(POLL_MS);
  }
  return null;
}
