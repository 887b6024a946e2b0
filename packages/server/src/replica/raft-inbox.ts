// Receives messages and connection events from the transport, and decides which messages reach raft. Hot path.

import { MessageType, type Message } from "@kv/raft";
import { forwardedProposals, type RaftReceiver } from "@kv/rafthttp";
import type { PreVoteFallback } from "./prevote-fallback.ts";
import type { Replica } from "./replica.ts";
import type { ReplicaDeps } from "./replica-deps.ts";

type Parts = Pick<
  Replica,
  | "cluster"
  | "compatMode"
  | "firstContact"
  | "isRemoved"
  | "leadership"
  | "membership"
  | "memory"
  | "node"
  | "proposals"
  | "snapshots"
>;

/** The receiving side of one replica. */
export class RaftInbox {
  readonly #replica: Parts;
  readonly #preVoteFallback: PreVoteFallback;
  readonly #deps: Pick<ReplicaDeps, "clock" | "events">;
  #leaderCommit = 0;

  constructor(replica: Parts, preVoteFallback: PreVoteFallback, deps: Pick<ReplicaDeps, "clock" | "events">) {
    this.#replica = replica;
    this.#preVoteFallback = preVoteFallback;
    this.#deps = deps;
  }

  /** The highest commit index received from a leader. */
  get leaderCommit(): number {
    return this.#leaderCommit;
  }

  /** Returns the callbacks for the transport. */
  receiver(): RaftReceiver {
    const replica = this.#replica;
    const forwarded = forwardedProposals({
      proposals: replica.proposals,
      membership: replica.membership,
      leader: () => replica.leadership.leader,
      defer: (callback) => this.#deps.clock.defer(callback),
    });
    return {
      ...forwarded,
      process: (message) => {
        if (replica.firstContact?.holds(message) !== true) this.step(message);
      },
      isRemoved: (id) => replica.isRemoved(id),
      reportUnreachable: (id) => replica.node.reportUnreachable(id),
      reportSnapshot: (id, delivered) => replica.node.reportSnapshot(id, delivered),
      peerDialect: () => replica.compatMode.changed(),
      processEnded: (id) => replica.node.reportPeerDown(id),
      streamOpened: (id) => {
        this.#preVoteFallback.dialled(id);
        replica.memory.peerConnected(id);
        forwarded.streamOpened?.(id);
      },
      removedByCluster: () => this.#deps.events.onRemoved("peers"),
    };
  }

  /** Passes a message from a checked sender to raft. */
  step(message: Message): void {
    const replica = this.#replica;
    if (message.type === MessageType.App) this.#leaderCommit = Math.max(this.#leaderCommit, message.commit);
    else if (message.type === MessageType.Vote && replica.cluster.member(message.from) !== null)
      this.#preVoteFallback.voteRequested(message.from);
    // Raft treats a dropped append as lost, and the leader sends the entries again.
    if (message.type === MessageType.App && replica.snapshots.mustDelayEntries(message.entries)) return;
    replica.node.step(message);
  }
}
