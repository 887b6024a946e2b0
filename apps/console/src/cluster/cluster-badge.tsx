// The header badge that shows the number of working members and the leader.

import { linkTo } from "../route.ts";
import { healthOf } from "./health.ts";
import { memberName } from "./view.ts";
import { cluster, clusterProblem } from "./watch.ts";

export function ClusterBadge() {
  const view = cluster.value;
  if (clusterProblem.value !== null) {
    return (
      <a class="badge down" href={linkTo("cluster")}>
        <span class="dot" />
        unreachable
      </a>
    );
  }
  if (view === null) return null;
  const { state, title } = healthOf(view);
  const leader = view.members.find(({ id }) => id === view.leader);
  const workingCount = view.members.filter(({ quorumFault }) => quorumFault === null).length;
  return (
    <a class={`badge ${state}`} href={linkTo("cluster")} title={title}>
      <span class="dot" />
      {workingCount}/{view.members.length} {leader === undefined ? "no leader" : memberName(leader)}
    </a>
  );
}
