// Lets the leader announce a commit index together with its next entries. Hot path.
//
// The leader follows each commit with an empty append, which each follower saves and answers. A replica's callers are in
// the leader's process, so their next commands are often ready a few microseconds later.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import type { Clock, Transport } from "@kv/raft/node";

/** The leader applies the committed commands in the next event-loop iteration, and sends new ones in the second. */
const HELD_ITERATIONS = 3;

/** Holds each empty append briefly, and drops it if another append to that peer follows. */
export class CommitNotices implements Transport {
  readonly #transport: Transport;
  readonly #clock: Pick<Clock, "defer">;
  /** Invariant: each is the latest append to its peer, and `#iterationsLeft` is above 0 while there is one. */
  readonly #held = new Map<NodeId, Message>();
  #iterationsLeft = 0;

  constructor(transport: Transport, clock: Pick<Clock, "defer">) {
    this.#transport = transport;
    this.#clock = clock;
  }

  send(messages: readonly Message[]): void {
    const due: Message[] = [];
    for (const message of messages) {
      if (message.type === MessageType.App && message.entries.length === 0) {
        this.#held.set(message.to, message);
        continue;
      }
      if (message.type === MessageType.App) this.#held.delete(message.to);
      due.push(message);
    }
    if (due.length > 0) this.#transport.send(due);
    if (this.#held.size === 0 || this.#iterationsLeft > 0) return;
    this.#iterationsLeft = HELD_ITERATIONS;
    this.#clock.defer(this.#onIteration);
  }

  readonly #onIteration = (): void => {
    if (--this.#iterationsLeft > 0 && this.#held.size > 0) return this.#clock.defer(this.#onIteration);
    this.#iterationsLeft = 0;
    if (this.#held.size > 0) this.#transport.send([...this.#held.values()]);
    this.#held.clear();
  };
}
