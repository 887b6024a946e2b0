// Receives messages and connection events from the transport, and decides which messages reach raft. Hot path.

import { MessageType, type Message } from "@kv/raft";
import { forwardedProposals, type RaftReceiver } from "@kv/rafthttp";
import { WalError } from "@kv/wal";
import type { PreVoteFallback } from "./peers/prevote-fallback.ts";
import type { RaftStack } from "./raft-stack.ts";
import type { RaftStackDeps } from "./raft-stack-deps.ts";
import type { MemberStorage } from "./disk/storage.ts";

type Parts = Pick<
  RaftStack,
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

type Deps = Pick<RaftStackDeps, "clock" | "events" | "divergence">;

/** The receiving side of one raft stack. */
export class RaftInbox {
  readonly #stack: Parts;
  readonly #preVoteFallback: PreVoteFallback;
  readonly #deps: Deps;
  #leaderCommit = 0;

  constructor(stack: Parts, preVoteFallback: PreVoteFallback, deps: Deps) {
    this.#stack = stack;
    this.#preVoteFallback = preVoteFallback;
    this.#deps = deps;
  }

  /** The highest commit index received from a leader. */
  get leaderCommit(): number {
    return this.#leaderCommit;
  }

  /** Returns the callbacks for the transport. */
  receiver({ spoolSnapshot }: Pick<MemberStorage, "spoolSnapshot">): RaftReceiver {
    const stack = this.#stack;
    const { guard, logId } = this.#deps.divergence;
    const forwarded = forwardedProposals({
      proposals: stack.proposals,
      membership: stack.membership,
      leader: () => stack.leadership.leader,
      defer: (callback) => this.#deps.clock.defer(callback),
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
            if (error instanceof WalError && error.code === "E_FAILED") this.#deps.events.onFatal(error);
            throw error;
          })),
      logId: () => logId.value,
      isRelatedLog: (other) => logId.isRelated(other),
      handshake: guard.handshake,
      isRemoved: (id) => stack.isRemoved(id),
      reportUnreachable: (id) => stack.node.reportUnreachable(id),
      reportSnapshot: (id, delivered) => stack.node.reportSnapshot(id, delivered),
      peerDialect: () => stack.compatMode.changed(),
      processEnded: (id) => stack.node.reportPeerDown(id),
      streamOpened: (id) => {
        this.#preVoteFallback.dialled(id);
        stack.memory.peerConnected(id);
        forwarded.streamOpened?.(id);
      },
      removedByCluster: () => this.#deps.events.onRemoved("peers"),
    };
  }

  /** Takes a message from a peer whose raft log has been compared. */
  receive(message: Message): void {
    if (this.#stack.firstContact?.holds(message) !== true) this.step(message);
  }

  /** Passes a message from a checked sender to raft. */
  step(message: Message): void {
    const stack = this.#stack;
    if (message.type === MessageType.App) this.#leaderCommit = Math.max(this.#leaderCommit, message.commit);
    else if (message.type === MessageType.Vote && stack.cluster.member(message.from) !== null)
      this.#preVoteFallback.voteRequested(message.from);
    // Raft treats a dropped append as lost, and the leader sends the entries again.
    if (message.type === MessageType.App && stack.snapshots.mustDelayEntries(message.entries)) return;
    stack.node.step(message);
  }
}
