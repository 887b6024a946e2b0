// What the server tells of its members.

/** A member as it tells itself; milliseconds. */
export interface MemberStatus {
  readonly role: "leader" | "follower" | "candidate";
  readonly term: number;
  readonly commit: number;
  readonly etcdIndex: number;
  readonly uptimeMs: number;
  readonly memoryBytes: number;
  readonly version: string;
  readonly leadingMs: number | null;
  readonly followers: Readonly<
    Record<string, { readonly behind: number; readonly latencyMs: number | null }>
  > | null;
}

export interface MemberView {
  readonly id: string;
  /** "" until it has started for the first time. */
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly isReachable: boolean;
  /** It has no vote: a cluster may bring one from etcd 3. */
  readonly isLearner?: true;
  /** Null from members of etcd, too. */
  readonly status: MemberStatus | null;
}

/** `/ui/api/cluster`. */
export interface ClusterView {
  readonly clusterId: string;
  readonly answeredBy: string;
  readonly leader: string | null;
  readonly watchers: number;
  readonly members: readonly MemberView[];
}

export function memberName({ id, name }: Pick<MemberView, "id" | "name">): string {
  return name === "" ? id : name;
}

/**
 * Entries that a member does not have yet, as its leader knows; null when nobody can tell. A leader that was elected after a
 * member went away does not know what that one has, and counts the whole log.
 */
export function behindOf(cluster: ClusterView, id: string): number | null {
  if (cluster.leader === id) return 0;
  if (cluster.members.find((member) => member.id === id)?.isReachable === false) return null;
  const leader = cluster.members.find((member) => member.id === cluster.leader);
  return leader?.status?.followers?.[id]?.behind ?? null;
}
