// Learns the memory budgets of the other members from GET /kv/status.
//
// A budget changes only when its member restarts, and a restarted member opens a new stream. So a peer is queried once
// per stream, unless the caller invalidates its budget. The budget of a voter that is down stays in force, because that
// voter has to catch up later.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import { parseMemberStatus } from "../cluster/member-status.ts";
import type { Member } from "../api/server-api.ts";
import type { MemberStatus } from "../api/status-api.ts";

const RETRY_MS = 1_000;

type Peer = Pick<Member, "id" | "peerUrls">;

export interface PeerBudgetsDeps {
  readonly peers: () => readonly Peer[];
  /** Whether the peer runs kv and is connected. etcd has no budget. */
  readonly isConnectedKv: (id: NodeId) => boolean;
  /** Resolves with the body of the response, or null if the peer has no such route. */
  readonly fetchStatus: (url: string) => Promise<string | null>;
  /** Receives each status that a peer has just reported. */
  readonly onStatus?: (status: MemberStatus) => void;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly logger: Logger;
}

/** The last known budget of each peer. */
export class PeerBudgets {
  readonly #deps: PeerBudgetsDeps;
  readonly #budgets = new Map<NodeId, number | null>();
  /** The earliest time of the next query, for peers whose budget may have changed. */
  readonly #dueMs = new Map<NodeId, number>();

  constructor(deps: PeerBudgetsDeps) {
    this.#deps = deps;
  }

  /** Whether `refresh` may have work. */
  get hasPendingQueries(): boolean {
    return this.#dueMs.size > 0;
  }

  /** Returns a peer's budget in bytes, or null if it has not reported one. */
  get(id: NodeId): number | null {
    return this.#budgets.get(id) ?? null;
  }

  /** Schedules a query, because the peer may have restarted. */
  invalidate(id: NodeId): void {
    this.#dueMs.set(id, this.#deps.now());
  }

  /** Queries the peers that are due. Resolves when they have responded or failed; never rejects. */
  async refresh(): Promise<void> {
    const { peers, isConnectedKv, now } = this.#deps;
    const due = peers().filter(({ id }) => (this.#dueMs.get(id) ?? Infinity) <= now() && isConnectedKv(id));
    await Promise.all(due.map((peer) => this.#query(peer)));
  }

  async #query({ id, peerUrls }: Peer): Promise<void> {
    const { fetchStatus, onStatus, logger, now } = this.#deps;
    this.#dueMs.delete(id);
    try {
      const text = await Promise.any(peerUrls.map((url) => fetchStatus(url)));
      const status = text === null ? null : parseMemberStatus(text);
      this.#budgets.set(id, status?.memoryBudgetBytes ?? null);
      if (status !== null) onStatus?.(status);
    } catch (error) {
      logger.debug("cannot get the memory budget of a peer", { member: id, reason: String(error) });
      this.#dueMs.set(id, now() + RETRY_MS);
    }
  }
}
