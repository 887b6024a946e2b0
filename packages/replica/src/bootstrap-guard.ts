// Keeps a member that has lost its disk from voting or acknowledging entries under its previous raft ID.
//
// Such a member cannot tell that it has run before, and its peers may be down when it starts. Until it knows a
// leader, it therefore holds each peer's messages until that peer confirms that it has no record of an earlier run.
// The member creates that record only after it has durably left this phase. kvd follows the same rule.

import type { Message, NodeId } from "@kv/raft";
import { MessageGate } from "@kv/rafthttp/internal";
import { earlierRunError } from "./first-start.ts";
import { writeIdentity, type Identity } from "./identity.ts";
import type { PeerDirectory } from "./peer-directory.ts";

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
  readonly #gate: MessageGate;
  #settle: (result: Promise<void>) => void = () => {};

  constructor(deps: BootstrapGuardDeps) {
    this.#deps = deps;
    this.#gate = new MessageGate({
      check: (sender) => this.#checkSender(sender),
      deliver: deps.step,
      onError: (error) => this.#fail(error),
    });
    this.confirmed = new Promise((resolve) => void (this.#settle = resolve));
  }

  /** Passes a message on, immediately or once its sender has been queried in the message's term. */
  step(message: Message): void {
    if (!this.#gate.holds(message)) this.#deps.step(message);
  }

  /** Ends the checks, because a leader has every committed record. */
  onLeader(): void {
    if (this.#gate.state !== "checking") return;
    this.#gate.open();
    this.#settle(writeIdentity(this.#deps.dir, { ...this.#deps.identity, isUnconfirmed: undefined }));
  }

  /** Waits for the write in progress, so that the directory can be unlocked. The replica reports its failure. */
  async close(): Promise<void> {
    if (this.#gate.state === "open") await Promise.allSettled([this.confirmed]);
    this.#gate.close();
  }

  async #checkSender(sender: NodeId): Promise<boolean> {
    const { peers, identity } = this.#deps;
    const status = await peers.query(sender, identity.nodeId);
    if (status === null || this.#gate.state !== "checking") return false;
    const error = earlierRunError(identity.id, status);
    if (error === null) return true;
    this.#fail(error);
    return false;
  }

  #fail(error: unknown): void {
    this.#gate.close();
    this.#settle(Promise.reject(error));
  }
}
