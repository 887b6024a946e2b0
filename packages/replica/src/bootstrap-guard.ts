// Keeps a member that has lost its disk from voting or acknowledging entries under its previous raft ID.
//
// Such a member cannot tell that it has run before, and its peers may be down when it starts. Until it knows a
// leader, it therefore holds each peer's messages until that peer confirms that it has no record of an earlier run.
// The member creates that record only after it has durably left this phase. kvd follows the same rule.

import type { Message, NodeId } from "@kv/raft";
import { earlierRunError } from "./first-start.ts";
import { writeIdentity, type Identity } from "./identity.ts";
import type { PeerDirectory } from "./peer-directory.ts";

/** The messages held for one peer. Raft resends the others. */
const MAX_HELD = 64;

export interface BootstrapGuardDeps {
  readonly dir: string;
  readonly identity: Identity;
  readonly peers: Pick<PeerDirectory, "query">;
  readonly step: (message: Message) => void;
}

/** Filters the incoming messages of a member whose identity is unconfirmed. */
export class BootstrapGuard {
  /** Resolves once the confirmation is durable. Rejects if this member has run before. */
  readonly confirmed: Promise<void>;
  readonly #deps: BootstrapGuardDeps;
  readonly #clearedTerms = new Map<NodeId, number>();
  readonly #held = new Map<NodeId, Message[]>();
  #state: "checking" | "confirmed" | "closed" = "checking";
  #settle: (result: Promise<void>) => void = () => {};

  constructor(deps: BootstrapGuardDeps) {
    this.#deps = deps;
    this.confirmed = new Promise((resolve) => void (this.#settle = resolve));
  }

  /** Passes a message on, immediately or once its sender has been queried in the message's term. Hot path. */
  step(message: Message): void {
    if (this.#state === "closed") return;
    const { from, term } = message;
    if (this.#state === "confirmed" || term <= (this.#clearedTerms.get(from) ?? -1)) {
      this.#deps.step(message);
      return;
    }
    const held = this.#held.get(from);
    if (held === undefined) void this.#checkSender(message);
    else if (held.length < MAX_HELD) held.push(message);
  }

  /** Ends the checks, because a leader has every committed record. */
  onLeader(): void {
    if (this.#state !== "checking") return;
    this.#state = "confirmed";
    this.#settle(writeIdentity(this.#deps.dir, { ...this.#deps.identity, isUnconfirmed: undefined }));
  }

  /** Waits for the write in progress, so that the directory can be unlocked. The replica reports its failure. */
  async close(): Promise<void> {
    if (this.#state === "confirmed") await Promise.allSettled([this.confirmed]);
    this.#state = "closed";
  }

  async #checkSender(first: Message): Promise<void> {
    const { peers, identity } = this.#deps;
    const held = [first];
    this.#held.set(first.from, held);
    const status = await peers.query(first.from, identity.nodeId);
    this.#held.delete(first.from);
    if (status === null) return;
    const error = this.#state === "checking" ? earlierRunError(identity.id, status) : null;
    if (error !== null) {
      this.#state = "closed";
      this.#settle(Promise.reject(error));
      return;
    }
    this.#clearedTerms.set(first.from, first.term);
    for (const message of held) this.step(message);
  }
}
