// Reads the response headers that say which cluster an index refers to.

/** Each ID is null if it is unknown. */
export interface ClusterIdentity {
  readonly clusterId: string | null;
  /** Distinguishes clusters that were created with the same flags. kvd sends it with watches and quorum reads. */
  readonly logId: string | null;
}

export const UNKNOWN_CLUSTER: ClusterIdentity = { clusterId: null, logId: null };

/** Returns the IDs in a response. */
export function identityIn(header: (name: string) => string | null): ClusterIdentity {
  return { clusterId: header("x-etcd-cluster-id"), logId: header("x-kv-log-id") };
}
