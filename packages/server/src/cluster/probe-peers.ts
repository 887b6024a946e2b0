// Queries other members on their peer ports, without raft. All start-up checks get their input here.

import { NONE, type NodeId } from "@kv/raft";
import {
  fetchMembers,
  fetchLogDigest,
  fetchPeerRoute,
  fetchStatus,
  fetchVersion,
} from "@kv/rafthttp/internal";
import type { FetchOptions, RemoteCluster, RemoteVersions } from "@kv/rafthttp/internal";
import type { Clock } from "../runtime/clock.ts";
import { parseMemberStatus } from "./member-status.ts";
import type { MemberStatus } from "../api/status-api.ts";
import { dialOptions, type DialConfig, type ServerConfig } from "../config/config.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import {
  JOIN_PATH,
  LOGGED_MEMBERS_PATH,
  parseJoinReport,
  parseLoggedMembers,
  type JoinReport,
} from "./peer-reports.ts";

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
  /** GET /kv/join. Null from etcd and from releases that lack the route. */
  readonly join?: JoinReport | null;
  readonly error?: string;
}

export interface ProbeOptions extends DialConfig {
  /** Default: 1 s. */
  readonly timeoutMs?: number;
  /** If set, a status or digest from another cluster is discarded. */
  readonly clusterId?: NodeId;
}

/**
 * What to ask a peer. `logged` fills in `cluster` with the peer's member list, including membership changes
 * that are in its raft log but not applied yet. A peer without a member list leaves `cluster` unset.
 */
type Query = Exclude<keyof PeerProbe, "peer" | "error"> | "logged";
type Fetch = (url: string, options: FetchOptions) => Promise<Omit<PeerProbe, "peer">>;

const QUERIES: Readonly<Record<Query, Fetch>> = {
  cluster: async (url, options) => ({ cluster: await fetchMembers(url, options) }),
  versions: async (url, options) => ({ versions: await fetchVersion(url, options) }),
  status: async (url, options) => ({ status: parseMemberStatus((await fetchStatus(url, options)) ?? "") }),
  digest: async (url, options) => ({ digest: await fetchLogDigest(url, { clusterId: NONE, ...options }) }),
  join: async (url, options) => ({ join: parseJoinReport(await fetchPeerRoute(url, JOIN_PATH, options)) }),
  async logged(url, options) {
    const cluster = parseLoggedMembers(await fetchPeerRoute(url, LOGGED_MEMBERS_PATH, options));
    if (cluster !== null) return { cluster };
    // etcd and older releases report only what they have applied. An older kvd that is joining reports nothing.
    const { status } = await QUERIES.status(url, options);
    if (status?.commit === 0 || (await fetchPeerRoute(url, "/members", options)) === null) return {};
    return QUERIES.cluster(url, options);
  },
};

/** Scales the timeout with the election timeout, for a query that must succeed on a slow network too. */
export function slowLinkOptions(config: ServerConfig): ProbeOptions & { readonly timeoutMs: number } {
  return { ...config, timeoutMs: 1_000 + config.electionMs };
}

/** Like {@link probePeers}, with one probe for each URL. */
export function probeUrls(
  urls: readonly string[],
  query: Query,
  options: ProbeOptions,
): Promise<PeerProbe[]> {
  return Promise.all(urls.map((url) => probePeer({ peerUrls: [url] }, query, options)));
}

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
  { clock, isCancelled }: Pick<ProbeContext, "clock" | "isCancelled">,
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

/**
 * Returns the clock for the waits of a start. Peers on the real network respond in real time, whatever the
 * member's clock does. These timers keep the process alive, because it may have no listener yet.
 */
export function startClock(clock: Clock, { peerNetwork = null }: DialConfig): Clock {
  if (peerNetwork !== null) return clock;
  return {
    unixMs: () => clock.unixMs(),
    unixNanos: () => clock.unixNanos(),
    defer: (callback) => clock.defer(callback),
    now: () => performance.now(),
    after(delayMs, callback) {
      const timer = setTimeout(callback, delayMs);
      return () => clearTimeout(timer);
    },
  };
}
