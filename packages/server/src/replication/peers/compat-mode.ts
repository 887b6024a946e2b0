// Selects raft's compatibility mode. PreVote and the vote lease are on ("modern") unless a peer is known to be etcd,
// or responds but cannot receive pre-votes ("etcd2").
//
// A peer that has not responded since this member started does not count: no vote request can reach it either, and
// its first request or response reveals its protocol. The mode affects liveness only, because the transport never
// sends etcd 2.x a message that it would misread.

import type { Logger } from "@kv/http";
import type { Compat, NodeId } from "@kv/raft";
import type { PeerProtocol } from "@kv/rafthttp";

export interface CompatModeDeps {
  readonly logger: Logger;
  /** Returns the other members, or null until this member has applied the membership. */
  readonly others: () => readonly NodeId[] | null;
  /** Returns a member's last known protocol, or null if there was no contact since this member started. */
  readonly dialect: (id: NodeId) => PeerProtocol | null;
  /** Whether elections appear to fail because pre-votes do not reach the member. */
  readonly missesPreVotes: (id: NodeId) => boolean;
  readonly setCompat: (compat: Compat) => void;
  /** Runs the callback in a later event-loop iteration. */
  readonly defer: (callback: () => void) => void;
}

/** The compatibility mode of the local raft node. It starts as `etcd2`, which is safe with any peer. */
export class CompatMode {
  readonly #deps: CompatModeDeps;
  #compat: Compat = "etcd2";
  #isScheduled = false;

  constructor(deps: CompatModeDeps) {
    this.#deps = deps;
  }

  get compat(): Compat {
    return this.#compat;
  }

  /** Whether the member's last known protocol is kv. */
  isKv(id: NodeId): boolean {
    return this.#deps.dialect(id) === "kv";
  }

  /** Schedules a re-evaluation, because the membership or a peer's protocol may have changed. */
  changed(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#deps.defer(() => {
      this.#isScheduled = false;
      this.#decide();
    });
  }

  #decide(): void {
    const { others, dialect, missesPreVotes, setCompat, logger } = this.#deps;
    const ids = others();
    const incompatible = (ids ?? []).filter((id) => {
      const protocol = dialect(id);
      return protocol !== null && (protocol !== "kv" || missesPreVotes(id));
    });
    const compat = ids !== null && incompatible.length === 0 ? "modern" : "etcd2";
    if (compat === this.#compat) return;
    this.#compat = compat;
    setCompat(compat);
    if (compat === "modern") logger.info("PreVote enabled", { code: "prevote-enabled" });
    else logger.info("PreVote disabled", { code: "prevote-disabled", members: incompatible.join(" ") });
  }
}
