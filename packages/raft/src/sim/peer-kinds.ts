// Tracks which implementation each peer runs, and selects the compatibility mode as the server does: "modern" unless
// a peer is known to be etcd 2.x. Periodic greetings over uncut links stand in for the transport's capability header.

import type { Compat } from "../options.ts";
import type { ConfState, NodeId } from "../types.ts";

/** The implementation that a member runs: this library, or an emulated etcd 2.x that is unaware of it. */
export type Implementation = "kv" | "etcd2";

/** Interval between greetings, roughly the time of a dial and one retry. */
export const GREETING_MS = 200;

/** One process's view of its peers' implementations. */
export class PeerKinds {
  readonly program: Implementation;
  readonly #self: NodeId;
  readonly #heard = new Map<NodeId, Implementation>();
  #compat: Compat = "etcd2";

  constructor(self: NodeId, program: Implementation) {
    this.#self = self;
    this.program = program;
  }

  /** The mode that `decide` last selected. */
  get compat(): Compat {
    return this.#compat;
  }

  /** Records a greeting from `id`. */
  heard(id: NodeId, program: Implementation): void {
    this.#heard.set(id, program);
  }

  /** Whether the peer has identified itself to this process as kv. */
  isKv(id: NodeId): boolean {
    return this.#heard.get(id) === "kv";
  }

  /** Recomputes the mode. Returns true if it changed. */
  decide(members: ConfState): boolean {
    const compat = this.wanted(members);
    if (compat === this.#compat) return false;
    this.#compat = compat;
    return true;
  }

  /** Returns the correct mode for these members, given the greetings received so far. */
  wanted({ voters, learners, votersOutgoing }: ConfState): Compat {
    const all = [...voters, ...learners, ...votersOutgoing];
    if (this.program === "etcd2" || !all.includes(this.#self)) return "etcd2";
    return all.some((id) => id !== this.#self && this.#heard.get(id) === "etcd2") ? "etcd2" : "modern";
  }
}
