// Pins the client to one etcd cluster. A reinstalled machine may run an empty etcd at a known endpoint. A
// gateway that used it would serve no keys and accept writes that the real cluster never sees.

import type { Connection } from "./connection.ts";
import { RpcError, RpcStatus } from "./errors.ts";
import { decodeIdentity, encodeWatch, NO_IDENTITY, type MemberIdentity } from "./messages.ts";

const PROBE_TIMEOUT_MS = 3_000;

/** How long the known cluster must be unavailable before another one is accepted. */
const CLUSTER_CHANGE_GRACE_MS = 60_000;

/**
 * The grace period with a single endpoint. It may be a load balancer that picks another member on the next
 * attempt, but usually it is one etcd whose operator is waiting after a restore.
 */
const SINGLE_ENDPOINT_GRACE_MS = 10_000;

/** A fresh install can reach this revision through test writes and gateway registrations alone. */
const FRESH_CLUSTER_REVISION_MAX = 100;

/** etcd-compatible servers may report no cluster ID. They are always accepted. */
const UNKNOWN = NO_IDENTITY.clusterId;

export interface ClusterDeps {
  readonly endpoints: readonly string[];
  /** @throws {RpcError} */
  readonly open: (endpoint: string) => Promise<Connection>;
  /** Called once for each endpoint that belongs to another cluster. */
  readonly onClusterMismatch: (endpoint: string) => void;
}

/** Remembers the cluster's identity and rejects endpoints of other clusters. */
export class Cluster {
  /** How many times another cluster has replaced the known one. */
  replacedCount = 0;
  readonly #deps: ClusterDeps;
  readonly #endpoints: ReadonlySet<string>;
  #id = UNKNOWN;
  /** Whether any endpoint has responded, even without a cluster ID. */
  #isFound = false;
  #usedAtMs = 0;
  /** Whether the last member contacted had a leader, and when a member last had one. */
  #hasLeader = true;
  #hadLeaderAtMs = 0;
  /** The identities of the foreign endpoints seen since a member of this cluster last responded. */
  readonly #foreignEndpoints = new Map<string, MemberIdentity>();
  readonly #reported = new Set<string>();

  constructor(deps: ClusterDeps) {
    this.#deps = deps;
    this.#endpoints = new Set(deps.endpoints);
  }

  /** Records that a member of the cluster was in use until now. */
  markUsed(): void {
    this.#usedAtMs = performance.now();
    if (this.#hasLeader) this.#hadLeaderAtMs = this.#usedAtMs;
  }

  /** Records a response that required a leader. The member may have gained one since it was probed. */
  markHasLeader(): void {
    this.#hasLeader = true;
  }

  /**
   * Selects the cluster before the first connection. The cluster with the most members wins. Ties go to one
   * with a leader and data, then to the higher revision. Returns early once a majority agrees.
   */
  async find(): Promise<void> {
    if (this.#isFound || this.#endpoints.size === 1) return;
    const responses: MemberIdentity[] = [];
    await new Promise<void>((resolve) => {
      const probes = [...this.#endpoints].map(async (endpoint) => {
        const identity = await this.#probe(endpoint);
        if (identity === null) return;
        responses.push(identity);
        if (2 * memberCount(responses, identity.clusterId) > this.#endpoints.size) resolve();
      });
      void Promise.all(probes).then(() => resolve());
    });
    const [best] = responses.toSorted(
      (a, b) =>
        memberCount(responses, b.clusterId) - memberCount(responses, a.clusterId) ||
        Number(isInUse(b)) - Number(isInUse(a)) ||
        b.revision - a.revision,
    );
    if (best !== undefined) {
      this.#id = best.clusterId;
      this.#isFound = true;
    }
    this.markUsed();
  }

  /**
   * Verifies that a connection leads to the known cluster. Another cluster is accepted if most endpoints
   * belong to it, as after a restore, or if the known one has been unavailable for the grace period. A
   * surviving minority may keep responding alongside a restored cluster. It counts as available only while it
   * has a leader, unless the other cluster is nearly empty.
   *
   * @throws {RpcError} if the endpoint belongs to another cluster or does not respond
   */
  async check(connection: Connection): Promise<void> {
    const identity = await fetchIdentity(connection);
    this.#isFound = true;
    if (identity.clusterId === UNKNOWN) return;
    const { endpoint } = connection;
    if (this.#id !== UNKNOWN && this.#id !== identity.clusterId) {
      this.#foreignEndpoints.set(endpoint, identity);
      if (!this.#hasReplaced(identity)) {
        if (!this.#reported.has(endpoint)) this.#deps.onClusterMismatch(endpoint);
        this.#reported.add(endpoint);
        const message = `etcd at ${endpoint} belongs to another cluster`;
        throw new RpcError(RpcStatus.Unavailable, message, { isWithoutEffect: true });
      }
      this.replacedCount++;
    }
    this.#id = identity.clusterId;
    this.#foreignEndpoints.clear();
    this.#reported.delete(endpoint);
    this.#hasLeader = identity.hasLeader;
    this.markUsed();
  }

  #hasReplaced(foreign: MemberIdentity): boolean {
    const { size } = this.#endpoints;
    if (size > 1 && 2 * memberCount([...this.#foreignEndpoints.values()], foreign.clusterId) > size)
      return true;
    const isRestored = foreign.hasLeader && foreign.revision > FRESH_CLUSTER_REVISION_MAX;
    const knownUntilMs = isRestored ? this.#hadLeaderAtMs : this.#usedAtMs;
    return (
      performance.now() - knownUntilMs >= (size === 1 ? SINGLE_ENDPOINT_GRACE_MS : CLUSTER_CHANGE_GRACE_MS)
    );
  }

  /** Returns an endpoint's identity, or null if it does not respond or reports no cluster ID. */
  async #probe(endpoint: string): Promise<MemberIdentity | null> {
    let connection: Connection | null = null;
    try {
      connection = await this.#deps.open(endpoint);
      const identity = await fetchIdentity(connection);
      return identity.clusterId === UNKNOWN ? null : identity;
    } catch (error) {
      if (error instanceof RpcError) return null; // reported when the client tries this endpoint
      throw error;
    } finally {
      connection?.close();
    }
  }
}

/**
 * Counts the distinct members of a cluster that responded. Standalone etcds with default settings share both
 * cluster and member ID, so they count as one.
 */
function memberCount(responses: readonly MemberIdentity[], id: bigint): number {
  return new Set(responses.filter(({ clusterId }) => clusterId === id).map(({ memberId }) => memberId)).size;
}

/** Reports whether a cluster is neither a fresh install nor a leaderless minority. */
function isInUse({ hasLeader, revision }: MemberIdentity): boolean {
  return hasLeader && revision > 1;
}

/**
 * Reads a member's identity from the header of a watch response, which etcd sends even if it rejects the
 * watch. Newer releases restrict the Status RPC to authenticated users, and some to root.
 *
 * @throws {RpcError} if the member does not respond
 */
async function fetchIdentity(connection: Connection): Promise<MemberIdentity> {
  try {
    return await firstResponse(connection, true);
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    if (error.message.includes("no leader")) return firstResponse(connection, false);
    if (error.isEndpointError) throw error;
    return NO_IDENTITY; // Watch is not implemented
  }
}

async function firstResponse(connection: Connection, needsLeader: boolean): Promise<MemberIdentity> {
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), PROBE_TIMEOUT_MS);
  const method = "/etcdserverpb.Watch/Watch";
  const frame = encodeWatch({ key: Buffer.of(0), end: null }, 0);
  try {
    for await (const [response] of connection.stream(method, frame, "", abort.signal, { needsLeader }))
      if (response !== undefined) return { ...decodeIdentity(response), hasLeader: needsLeader };
  } finally {
    clearTimeout(timer);
  }
  throw new RpcError(RpcStatus.DeadlineExceeded, "etcd request timed out");
}
