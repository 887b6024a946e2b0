// Collects the status of the members. Uses the peer URLs, because members can always reach each other there
// and have the certificates for them.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { HttpTransport } from "@kv/rafthttp";
import type { Member, MemberProbeResult } from "../api/server-api.ts";
import type { QuorumFault } from "../api/status-api.ts";
import type { Clock } from "../runtime/clock.ts";
import { memberStatus, type StatusSource } from "./member-status.ts";
import { probePeer, type ProbeOptions } from "./probe-peers.ts";
import { findQuorumFault } from "./quorum-fault.ts";

/** A round of probes is reused for this long, however many consoles are open. */
const CACHE_TTL_MS = 1_000;

/** A probe opens a new connection, which can take longer than a short election timeout. */
const PROBE_TIMEOUT_MIN_MS = 1_000;

export interface MemberProberDeps {
  readonly server: StatusSource & { readonly clusterId: NodeId };
  /** The members with the peer URLs at which they are dialled. */
  readonly members: () => readonly Member[];
  readonly transport: Pick<HttpTransport, "activeSince" | "inactiveSince">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly config: ProbeOptions & { readonly electionMs: number };
}

/** Probes the members of one cluster. None of its methods rejects. */
export class MemberProber {
  /** Returns each member's status. The result is cached. */
  readonly statuses: () => Promise<ReadonlyMap<NodeId, MemberProbeResult>>;
  /** Returns each member's quorum fault, or null if it has none. The result is cached. */
  readonly faults: () => Promise<ReadonlyMap<NodeId, QuorumFault | null>>;
  readonly #deps: MemberProberDeps;
  readonly #running = new Map<NodeId, Promise<MemberProbeResult>>();

  constructor(deps: MemberProberDeps) {
    this.#deps = deps;
    this.statuses = this.#cachedRound((id) => this.#probe(id));
    this.faults = this.#cachedRound((id) => this.faultOf(id));
  }

  /** Returns why a member does not count toward quorum now, or null if it does. */
  faultOf(id: NodeId): Promise<QuorumFault | null> {
    const { server, clock, config } = this.#deps;
    return findQuorumFault(id, {
      clock,
      electionMs: config.electionMs,
      leader: () => server.leader,
      commit: () => server.raftStatus().commit,
      probe: (member) => this.#probe(member),
    });
  }

  /** A change of the members or of their connections ends a round's reuse, so that a restarted member shows immediately. */
  #cachedRound<T>(query: (id: NodeId) => Promise<T>): () => Promise<ReadonlyMap<NodeId, T>> {
    const { members, transport, clock } = this.#deps;
    let round: { key: string; startMs: number; results: Promise<ReadonlyMap<NodeId, T>> } | null = null;
    return () => {
      const ids = members().map(({ id }) => id);
      const key = ids.map((id) => `${id}@${transport.activeSince(id)}`).join();
      if (round?.key === key && clock.now() - round.startMs < CACHE_TTL_MS) return round.results;
      const queries = ids.map(async (id) => [id, await query(id)] as const);
      round = { key, startMs: clock.now(), results: Promise.all(queries).then((all) => new Map(all)) };
      return round.results;
    };
  }

  /** Concurrent probes of one member share a request. */
  #probe(id: NodeId): Promise<MemberProbeResult> {
    const probe = this.#running.get(id) ?? this.#fetch(id).finally(() => this.#running.delete(id));
    this.#running.set(id, probe);
    return probe;
  }

  async #fetch(id: NodeId): Promise<MemberProbeResult> {
    const { server, members, transport, clock, logger, config } = this.#deps;
    if (id === server.id) return { isReachable: true, status: memberStatus(server, clock.unixMs()) };
    const member = members().find((one) => one.id === id);
    if (member === undefined) return { isReachable: false, status: null };
    const timeoutMs = Math.max(PROBE_TIMEOUT_MIN_MS, config.electionMs);
    const { status, error } = await probePeer(member, "status", {
      ...config,
      timeoutMs,
      clusterId: server.clusterId,
    });
    // Another process may respond at the member's URL. etcd reports no ID, so its raft stream identifies it.
    if (status === null ? transport.activeSince(id) !== null : status?.id === id)
      return { isReachable: true, status: status ?? null };
    logger.debug("cannot get the status of a member", {
      member: id,
      reason: error ?? "another process responds",
    });
    const lostAtMs = transport.inactiveSince(id);
    return {
      isReachable: false,
      status: null,
      ...(lostAtMs !== null && { lastSeenAgoMs: clock.now() - lostAtMs }),
    };
  }
}
