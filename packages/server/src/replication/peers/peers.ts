// Keeps the transport's peers in step with the membership. A committed peer URL may have been validated by
// different rules, such as etcd's, so an unusable URL makes its member unreachable and is not a fatal error.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { HttpTransport } from "@kv/rafthttp";
import { isPeerUrl } from "../../cluster/urls.ts";
import type { Member } from "../../api/server-api.ts";

export interface PeersDeps {
  readonly own: NodeId;
  readonly transport: Pick<HttpTransport, "addPeer" | "addRemote" | "removePeer" | "updatePeer">;
  readonly logger: Logger;
  /** Whether a member has been removed, even if that entry has not been replayed yet. */
  readonly isRemoved: (id: NodeId) => boolean;
}

/** The members that have been added to the transport. */
export class Peers {
  readonly #deps: PeersDeps;
  readonly #connected = new Set<NodeId>();

  constructor(deps: PeersDeps) {
    this.#deps = deps;
  }

  /** Adds a member that is not in the raft log yet as a remote, so that responses can reach it. */
  addRemote(member: Member): void {
    const urls = this.#usableUrls(member);
    if (member.id !== this.#deps.own && urls.length > 0) this.#deps.transport.addRemote(member.id, urls);
  }

  add(member: Member): void {
    if (member.id === this.#deps.own || this.#deps.isRemoved(member.id)) return;
    const urls = this.#usableUrls(member);
    if (urls.length === 0) return;
    this.#connected.add(member.id);
    this.#deps.transport.addPeer(member.id, urls);
  }

  /** Switches to the member's current URLs. */
  update(member: Member): void {
    if (!this.#connected.has(member.id)) {
      this.add(member);
      return;
    }
    const urls = this.#usableUrls(member);
    if (urls.length > 0) this.#deps.transport.updatePeer(member.id, urls);
    else this.remove(member.id);
  }

  remove(id: NodeId): void {
    this.#connected.delete(id);
    this.#deps.transport.removePeer(id);
  }

  /** Replaces the set of peers. Members that remain keep their connections and queued messages. */
  replace(members: readonly Member[]): void {
    const staying = new Set(members.map(({ id }) => id));
    for (const id of this.#connected) if (!staying.has(id)) this.remove(id);
    for (const member of members) this.update(member);
  }

  #usableUrls({ id, name, peerUrls }: Member): readonly string[] {
    const usable = peerUrls.filter(isPeerUrl);
    if (usable.length === peerUrls.length && usable.length > 0) return usable;
    const unusable = peerUrls.filter((url) => !isPeerUrl(url));
    this.#deps.logger.warn("member has unusable peer URLs", {
      code: "peer-url-unusable",
      member: id,
      name,
      urls: unusable.join(" "),
      isReachable: usable.length > 0,
    });
    return usable;
  }
}
