// Gives members that were restored separately the same index floor. They share no time until they have a leader.
//
//   1. Every member holds its proposals, so the store does not change.
//   2. The leader commits the floor and a raft position with an ordinary compare-and-swap.
//   3. Every member that applies it builds the same snapshot, and passes it to raft as if it had been received.
//
// The position is far ahead in index and term. A member with the snapshot therefore wins against any member
// without it, and sends it the snapshot. The step follows from the store alone, so a restart resumes it.
//
// An older kvd does not hold its proposals. Its first write cancels the agreement.

import { Message, MessageType, NONE, Role, type NodeId } from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import type { Store } from "@kv/store";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/logger.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest } from "../entries/v2/request.ts";
import { recoveredIndex } from "./index-floor.ts";

/**
 * Holds `etcdIndex` after a restore, and `etcdIndex/floor/raftIndex/term` after step 2. It is in effect only
 * while the store is at `etcdIndex`.
 */
export const AGREEMENT_PATH: string = "/0/index_floor";

/** Exceeds the entries and elections that members without the snapshot can add. */
const RAFT_JUMP = 2 ** 20;
/** Gives an older kvd that follows a new leader the time to cancel the agreement before step 2. */
const PROPOSAL_DELAY_MS = 500;

export interface FloorAgreementDeps {
  readonly id: NodeId;
  readonly store: Store;
  readonly node: () => RaftNode;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

/** Runs one member's part of the agreement. It does nothing unless the member starts from a restored store. */
export class FloorAgreement {
  readonly #deps: FloorAgreementDeps;
  #isPending: boolean;
  #isInstalling = false;
  #proposeAtMs: number | null = null;

  constructor(deps: FloorAgreementDeps) {
    this.#deps = deps;
    this.#isPending = this.#read()[0] === deps.store.index;
  }

  /** Whether the member must hold its proposals. */
  get isPending(): boolean {
    return this.#isPending;
  }

  /** Takes the next step. Call it several times per second. */
  tick(): void {
    if (!this.#isPending || this.#isInstalling) return;
    const [etcdIndex, floor, raftIndex = 0, term = 0] = this.#read();
    if (etcdIndex !== this.#deps.store.index) this.#finish(floor);
    else if (floor === undefined) this.#maybePropose();
    else this.#install(floor, raftIndex, term).catch(this.#deps.onFatal);
  }

  #read(): readonly number[] {
    return this.#deps.store.peek(AGREEMENT_PATH)?.split("/").map(Number) ?? [];
  }

  #maybePropose(): void {
    const { store, node, clock, logger } = this.#deps;
    const { role, commit, term } = node().status();
    this.#proposeAtMs = role === Role.Leader ? (this.#proposeAtMs ?? clock.now() + PROPOSAL_DELAY_MS) : null;
    if (this.#proposeAtMs === null || clock.now() < this.#proposeAtMs) return;
    this.#proposeAtMs = null;
    const floor = recoveredIndex(store.index + 1, clock.unixMs(), logger);
    const request = newRequest("PUT", AGREEMENT_PATH);
    request.prevValue = String(store.index);
    request.val = [store.index + 1, floor, commit + RAFT_JUMP, term + RAFT_JUMP].join("/");
    node().submit(encodeRequest(request));
  }

  async #install(floor: number, index: number, term: number): Promise<void> {
    const { id, store, node, clock } = this.#deps;
    const etcdIndex = store.index;
    const isDue = (): boolean => store.index === etcdIndex && node().status().commit < index;
    if (!isDue()) return;
    this.#isInstalling = true;
    const pause = (): Promise<void> => new Promise((resolve) => clock.defer(resolve));
    const chunks: Uint8Array[] = [];
    for await (const chunk of store.freeze(floor).encode({ pause })) chunks.push(chunk);
    this.#isInstalling = false;
    if (!isDue()) return;
    const status = node().status();
    const message = new Message(MessageType.Snap, id, NONE);
    // A leader accepts a snapshot only from a later term.
    message.term = Math.max(term, status.term + (status.role === Role.Leader ? 1 : 0));
    message.snapshot = {
      meta: { index, term, confState: node().appliedConfState },
      data: Buffer.concat(chunks),
    };
    node().step(message);
  }

  #finish(floor: number = Infinity): void {
    const { store, logger } = this.#deps;
    this.#isPending = false;
    if (store.index >= floor) logger.info("raised the store index after a recovery", { index: floor });
    else
      logger.warn("a restored member runs an older kvd: this recovery may reuse indexes", {
        code: "index-floor-skipped",
      });
  }
}
