// Queries other members on their peer ports, without raft. All start-up checks get their input here.

import { NONE, type NodeId } from "@kv/raft";
import { fetchMembers, fetchLogDigest, fetchStatus, fetchVersion } from "@kv/rafthttp";
import type { FetchOptions, RemoteCluster, RemoteVersions } from "@kv/rafthttp";
import type { Clock } from "../clock.ts";
import { parseMemberStatus, type MemberStatus } from "../cluster/member-status.ts";
import { dialOptions, type DialConfig, type ServerConfig } from "../config.ts";
import { reasonOf } from "../errors.ts";

/** The result of one query to one peer: the field that was queried, or `error`. */
export interface PeerProbe {
  /** `id` is the member that is expected at these URLs, if known. Another process may respond there. */
  readonly peer: { readonly id?: NodeId; readonly peerUrls: readonly string[] };
  /** GET /members. A restarting member delays the response until it is ready. */
  readonly cluster?: RemoteCluster;
  /** GET /version. */
  readonly versions?: RemoteVersions;
  /** GET /kv/status. Null from etcd and from releases that lack the route. */
  readonly status?: MemberStatus | null;
  /** GET /kv/past. Null if the peer lacks the route or belongs to another cluster. */
  readonly digest?: string | null;
  readonly error?: string;
}

export interface ProbeOptions extends DialConfig {
  /** Default: 1 s. */
  readonly timeoutMs?: number;
  /** If set, a status or digest from another cluster is discarded. */
  readonly clusterId?: NodeId;
}

type Query = Exclude<keyof PeerProbe, "peer" | "error">;
type Fetch = (url: string, options: FetchOptions) => Promise<Omit<PeerProbe, "peer">>;

const QUERIES: Readonly<Record<Query, Fetch>> = {
  cluster: async (url, options) => ({ cluster: await fetchMembers(url, options) }),
  versions: async (url, options) => ({ versions: await fetchVersion(url, options) }),
  status: async (url, options) => ({ status: parseMemberStatus((await fetchStatus(url, options)) ?? "") }),
  digest: async (url, options) => ({ digest: await fetchLogDigest(url, { clusterId: NONE, ...options }) }),
};

/** Queries all peers concurrently and returns the results in the same order. Never rejects. */
export function probePeers(
  peers: readonly PeerProbe["peer"][],
  query: Query,
  options: ProbeOptions,
): Promise<PeerProbe[]> {
  return Promise.all(peers.map((peer) => probePeer(peer, query, options)));
}

/** Queries one peer at all of its URLs and returns the first response. Never rejects. */
export function probePeer(peer: PeerProbe["peer"], query: Query, options: ProbeOptions): Promise<PeerProbe> {
  const { timeoutMs = 1_000, clusterId } = options;
  const fetchOptions = {
    ...dialOptions(options),
    timeoutMs,
    ...(clusterId === undefined ? {} : { clusterId }),
  };
  return Promise.any(peer.peerUrls.map((url) => QUERIES[query](url, fetchOptions))).then(
    (response) => ({ peer, ...response }),
    ({ errors }: AggregateError) => ({ peer, error: errors.map(reasonOf).join("; ") }),
  );
}

/** The running member, as the checks that continue after its start see it. */
export interface ProbeContext {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly config: Pick<ServerConfig, "name" | "initialCluster"> & DialConfig;
  readonly clock: Pick<Clock, "after">;
  readonly isCancelled: () => boolean;
}

/** Repeats `round` until it returns a value. Returns null after the last attempt, or if cancelled. */
export async function pollPeers<T>(
  { clock, isCancelled }: ProbeContext,
  { attempts, intervalMs }: { readonly attempts: number; readonly intervalMs: number },
  round: () => Promise<T | null>,
): Promise<T | null> {
  for (let attempt = 0; attempt < attempts && !isCancelled(); attempt++) {
    const result = await round();
    if (result !== null) return isCancelled() ? null : result;
    await new Promise<void>((resolve) => void clock.after(intervalMs, resolve));
  }
  return null;
}
