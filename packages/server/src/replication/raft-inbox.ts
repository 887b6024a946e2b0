// Receives messages and connection events from the transport, and decides which messages reach raft.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import type { RaftReceiver } from "@kv/rafthttp";
import { forwardedProposals } from "@kv/rafthttp/internal";
import { WalError } from "@kv/wal";
import type { Cluster } from "../cluster/cluster.ts";
import type { Leadership } from "./leadership.ts";
import type { CompatMode } from "./peers/compat-mode.ts";
import type { PreVoteFallback } from "./peers/prevote-fallback.ts";
import type { StackContext } from "./raft-stack-deps.ts";
import type { Proposers } from "./stack-parts.ts";

/** The parts that learn of forwarded proposals and of connections. */
interface ReceiverParts {
  readonly proposers: Proposers;
  readonly leadership: Leadership;
  readonly compatMode: CompatMode;
  readonly isRemoved: (id: NodeId) => boolean;
}

/** The receiving side of one raft stack. */
export class RaftInbox {
  readonly #context: StackContext;
  readonly #cluster: Cluster;
  readonly #preVoteFallback: PreVoteFallback;
  #leaderCommit = 0;

  constructor(context: StackContext, cluster: Cluster, preVoteFallback: PreVoteFallback) {
    this.#context = context;
    this.#cluster = cluster;
    this.#preVoteFallback = preVoteFallback;
  }

  /** The highest commit index received from a leader. */
  get leaderCommit(): number {
    return this.#leaderCommit;
  }

  /** Returns the callbacks for the transport. */
  receiver({ proposers, leadership, compatMode, isRemoved }: ReceiverParts): RaftReceiver {
    const { started, clock, events, divergence, later } = this.#context;
    const { spoolSnapshot } = started.storage;
    const { guard, logId } = divergence;
    const forwarded = forwardedProposals({
      proposals: proposers.requests,
      membership: proposers.membership,
      leader: () => leadership.leader,
      defer: (callback) => clock.defer(callback),
    });
    return {
      ...forwarded,
      process: (message) => {
        if (!guard.holds(message)) this.receive(message);
      },
      spoolSnapshot:
        spoolSnapshot &&
        ((state, meta) =>
          spoolSnapshot(state, meta).catch((error: unknown) => {
            if (error instanceof WalError && error.code === "E_FAILED") events.onFatal(error);
            throw error;
          })),
      logId: () => logId.value,
      snapshotOffered: (snapshot, offered) => logId.offer(snapshot, offered),
      isRelatedLog: (other) => logId.isRelated(other),
      handshake: guard.handshake,
      isRemoved,
      reportUnreachable: (id) => later.node().reportUnreachable(id),
      reportSnapshot: (id, delivered) => later.node().reportSnapshot(id, delivered),
      peerDialect: () => compatMode.changed(),
      processEnded: (id) => later.node().reportPeerDown(id),
      streamOpened: (id) => {
        this.#preVoteFallback.dialled(id);
        later.memory().peerConnected(id);
        forwarded.streamOpened?.(id);
      },
      removedByCluster: () => events.onRemoved("peers"),
    };
  }

  /** Takes a message from a peer whose raft log has been compared. */
  receive(message: Message): void {
    if (this.#context.later.firstContact()?.holds(message) !== true) this.step(message);
  }

  /** Passes a message from a checked sender to raft. */
  step(message: Message): void {
    const { later } = this.#context;
    if (message.type === MessageType.App) this.#leaderCommit = Math.max(this.#leaderCommit, message.commit);
    else if (message.type === MessageType.Vote && this.#cluster.member(message.from) !== null)
      this.#preVoteFallback.voteRequested(message.from);
    // Raft treats a dropped append as lost, and the leader sends the entries again.
    if (message.type === MessageType.App && later.snapshots().mustDelayEntries(message.entries)) return;
    later.node().step(message);
  }
}
