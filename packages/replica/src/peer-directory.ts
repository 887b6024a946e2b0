// Keeps the transport's peers in step with the membership, and tracks the URLs at which they may be found.

import { NONE, type NodeId } from "@kv/raft";
import type { ReplicaMember } from "@kv/raft/replica";
import type { StoredMembership } from "@kv/raft/internal";
import type { HttpTransport } from "@kv/rafthttp";
import type { Identity } from "./identity.ts";
import type { Settings } from "./options.ts";
import { fetchStatus, STATUS_TIMEOUT_MS, type PeerStatus } from "./peer-api.ts";

/** Limits the announced URLs, which include those of members that this member does not know yet. */
const MAX_ANNOUNCED = 256;

/**
 * The peers of one member. Each has a stored URL, and may have a configured and an announced one. The last two
 * let members that have moved find each other without the quorum that is needed to store a URL.
 */
export class PeerDirectory {
  readonly #transport: HttpTransport;
  readonly #settings: Settings;
  readonly #identity: Identity;
  readonly #stored: StoredMembership;
  readonly #announced = new Map<NodeId, string>();
  #members = new Map<NodeId, ReplicaMember>();

  constructor(transport: HttpTransport, settings: Settings, identity: Identity, stored: StoredMembership) {
    this.#transport = transport;
    this.#settings = settings;
    this.#identity = identity;
    this.#stored = stored;
  }

  /** Replaces the peers. Skips members whose removal has yet to be replayed. */
  setMembers(members: readonly ReplicaMember[]): void {
    const previous = this.#members;
    const current = members.filter(({ nodeId }) => !this.#stored.removed.has(nodeId));
    this.#members = new Map(current.map((member) => [member.nodeId, member]));
    for (const nodeId of previous.keys()) if (!this.#members.has(nodeId)) this.#transport.removePeer(nodeId);
    for (const { nodeId } of current) {
      this.#transport.addPeer(nodeId, this.#urlsOf(nodeId));
      this.#transport.updatePeer(nodeId, this.#urlsOf(nodeId));
    }
  }

  /** Records the URL that a member of this cluster has sent with a request. */
  announce(nodeId: NodeId, url: string): void {
    if (this.#announced.size >= MAX_ANNOUNCED) this.#announced.clear();
    this.#announced.set(nodeId, url);
    this.#transport.updatePeer(nodeId, this.#urlsOf(nodeId));
  }

  /** Queries a peer at all of its URLs about `subject`. Resolves with null if the peer does not respond. */
  query(nodeId: NodeId, subject: NodeId = NONE): Promise<PeerStatus | null> {
    const options = { tls: this.#settings.tls, timeoutMs: STATUS_TIMEOUT_MS };
    const id = this.#members.get(nodeId)?.id;
    const queries = this.#urlsOf(nodeId).map(async (url) => {
      const status = await fetchStatus(url, subject, options);
      if (status.clusterId === this.#identity.clusterId && (id === undefined || status.id === id))
        return status;
      throw new Error(`${url} belongs to another member`);
    });
    return Promise.any(queries).catch(() => null);
  }

  #urlsOf(nodeId: NodeId): readonly string[] {
    const member = this.#members.get(nodeId);
    const urls = [member?.address, this.#settings.members.get(member?.id ?? ""), this.#announced.get(nodeId)];
    return [...new Set(urls)].filter((url) => url !== undefined);
  }
}
