// The convergence condition that a cluster must reach once faults have stopped.

import { NONE } from "../types.ts";
import type { SimCluster } from "./sim-cluster.ts";

/** Whether all members agree on the leader and the applied state, and no joint configuration is active. */
export function isSettled(cluster: SimCluster): boolean {
  const leader = cluster.leader();
  if (leader === null) return false;
  const { node, machine } = leader.incarnation;
  const { commit } = node.status();
  const { voters, learners, votersOutgoing } = node.appliedConfState;
  if (votersOutgoing.length > 0 || node.appliedIndex !== commit) return false;
  const state = textOf(machine.encode());
  return [...voters, ...learners].every((id) => {
    const member = cluster.members.find((one) => one.id === id);
    if (member === undefined || !member.hasCorrectCompat(cluster.members)) return false;
    const { incarnation } = member;
    if (incarnation === null || incarnation.node.leader === NONE || incarnation.node.leader !== node.id)
      return false;
    return incarnation.node.appliedIndex === commit && textOf(incarnation.machine.encode()) === state;
  });
}

function textOf(data: Uint8Array): string {
  return new TextDecoder().decode(data);
}
