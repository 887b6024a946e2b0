// Types for the server's cluster status response.

/** A member's self-reported status. */
export interface MemberStatus {
  readonly role: "leader" | "follower" | "candidate";
  readonly term: number;
  readonly commit: number;
  readonly etcdIndex: number;
  readonly uptimeMs: number;
  readonly memoryBytes: number;
  readonly version: string;
  readonly programVersion?: string;
  readonly leadingMs: number | null;
  readonly followers: Readonly<
    Record<string, { readonly behind: number; readonly latencyMs: number | null }>
  > | null;
}

export type QuorumFault = "unreachable" | "lagging" | "disk stalled" | "snapshot stalled";

export interface MemberView {
  readonly id: string;
  /** Empty until the member first starts. */
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  readonly isReachable: boolean;
  /** Time since the responding member lost contact with this one. Absent if it has had none since it started. */
  readonly lastSeenAgoMs?: number;
  /** Why the member does not count toward quorum, or null if it does. */
  readonly quorumFault: QuorumFault | null;
  /** Set for a non-voting member. */
  readonly isLearner?: true;
  /** Null if the member is unreachable or runs etcd. */
  readonly status: MemberStatus | null;
}

/** The response of `/ui/api/cluster`. */
export interface ClusterView {
  readonly clusterId: string;
  readonly answeredBy: string;
  readonly leader: string | null;
  readonly watchers: number;
  /** False on a gateway. */
  readonly canBackUp: boolean;
  readonly featureLevel: number;
  /** The command that enables the remaining features, or null if all are enabled. */
  readonly upgradeCommand: string | null;
  readonly members: readonly MemberView[];
}

export function memberName({ id, name }: Pick<MemberView, "id" | "name">): string {
  return name === "" ? id : name;
}

/**
 * Returns a member's lag in entries as seen by the leader, or null if unknown. For an unreachable member it
 * is unknown: a leader elected after the member failed would report the whole log.
 */
export function lagOf(cluster: ClusterView, id: string): number | null {
  if (cluster.leader === id) return 0;
  if (cluster.members.find((member) => member.id === id)?.isReachable === false) return null;
  const leader = cluster.members.find((member) => member.id === cluster.leader);
  return leader?.status?.followers?.[id]?.behind ?? null;
}

/** Returns the largest follower lag, or null if any follower's lag is unknown. */
export function maximumLag(cluster: ClusterView): number | null {
  const lags = cluster.members.map(({ id }) => lagOf(cluster, id));
  return lags.every((lag) => lag !== null) ? Math.max(...lags) : null;
}
