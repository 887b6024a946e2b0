// Holds each peer's raft messages until that peer has passed a check. kvd and `@kv/replica` use it while a member
// that started without data cannot yet tell whether it has run before. They also use it until they have compared logs.

import type { Message, NodeId } from "@kv/raft";
import { assert } from "@kv/raft/internal";

/** The messages that are held per sender. Raft treats the older ones as lost. */
const HELD_MESSAGES_MAX = 64;

export interface MessageGateDeps {
  /** Resolves with false to drop the sender's held messages. Its next message starts another check. */
  readonly check: (sender: NodeId) => Promise<boolean>;
  /** Passes a message that was held to raft. */
  readonly deliver: (message: Message) => void;
  /** Receives an exception from `check` or from the delivery that follows it. */
  readonly onError: (error: unknown) => void;
}

/** Checks each sender once per term, because its raft log may have grown by the next election. */
export class MessageGate {
  readonly #deps: MessageGateDeps;
  /** Invariant: each sender has 1 to `HELD_MESSAGES_MAX` of its own messages, and only while the state is `checking`. */
  readonly #held = new Map<NodeId, Message[]>();
  readonly #checkedTerms = new Map<NodeId, number>();
  #state: "checking" | "open" | "closed" = "checking";

  constructor(deps: MessageGateDeps) {
    this.#deps = deps;
  }

  get state(): "checking" | "open" | "closed" {
    return this.#state;
  }

  /** Returns false if raft may receive the message now. Otherwise it is delivered later or dropped. */
  holds(message: Message): boolean {
    if (this.#state !== "checking") return this.#state === "closed";
    const held = this.#held.get(message.from);
    if (held !== undefined) {
      if (held.push(message) > HELD_MESSAGES_MAX) held.shift();
      return true;
    }
    if (message.term <= (this.#checkedTerms.get(message.from) ?? -1)) return false;
    this.#held.set(message.from, [message]);
    this.#checkSender(message).catch(this.#deps.onError);
    return true;
  }

  /** Whether a sender's check is in progress. */
  isHolding(sender: NodeId): boolean {
    return this.#held.has(sender);
  }

  /** Makes a sender's next message start another check. */
  forget(sender: NodeId): void {
    this.#checkedTerms.delete(sender);
  }

  /** Ends the checks and delivers the held messages, unless the gate is closed. */
  open(): void {
    if (this.#state !== "checking") return;
    this.#state = "open";
    for (const sender of this.#held.keys()) this.#release(sender);
  }

  /** Drops the held messages and all later ones. */
  close(): void {
    this.#state = "closed";
    this.#held.clear();
  }

  /** Throws if an invariant of the fields is violated. For tests. */
  checkInvariants(): void {
    for (const [sender, held] of this.#held) {
      assert(this.#state === "checking", "an open or closed gate holds no message");
      assert(
        held.length > 0 && held.length <= HELD_MESSAGES_MAX,
        "a sender's held messages are within the limit",
      );
      assert(
        held.every(({ from }) => from === sender),
        "a message is held under its sender",
      );
    }
  }

  async #checkSender({ from, term }: Message): Promise<void> {
    if (await this.#deps.check(from)) {
      this.#checkedTerms.set(from, term);
      this.#release(from);
    } else {
      this.#held.delete(from);
    }
  }

  #release(sender: NodeId): void {
    const held = this.#held.get(sender) ?? [];
    this.#held.delete(sender);
    for (const message of held) if (!this.holds(message)) this.#deps.deliver(message);
  }
}
