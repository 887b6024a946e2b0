// Gives members that were restored separately the same index floor. They share no time until they have a leader.
//
//   1. Every member holds its proposals, so the store does not change.
//   2. The leader commits the floor and a raft position with an ordinary compare-and-swap.
//   3. Every member that applies it builds the same snapshot, and passes it to raft as if it had been received.
//   4. A member releases its proposals once an entry after the snapshot is committed.
//
// The position is far ahead in index and term, so that a member with the snapshot wins an election against the
// members without it, and sends them the snapshot. The step follows from stored data, so a restart resumes it.
//
// No majority has acknowledged the snapshot before step 4, so the members without it can still elect a leader.
// That leader must receive no write, which it would apply below the floor. It must also learn that step 2 is
// committed, although it may never commit an entry itself: see `#maybeCommit`.
//
// If a write is applied before step 3 nevertheless, it cancels the agreement, because the snapshot would discard it.

import { buffer } from "node:stream/consumers";
import type { Logger } from "@kv/http";
import {
  EntryType,
  Message,
  MessageType,
  NONE,
  Role,
  type MemoryStorage,
  type NodeId,
  type Snapshot,
  type SnapshotMeta,
} from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import type { Store } from "@kv/store";
import { WalError } from "@kv/wal";
import type { Clock } from "../../runtime/clock.ts";
import { decodeRequest, encodeRequest } from "../../entries/v2/request-codec.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { indexFloorAt, recoveredIndex } from "./index-floor.ts";
import type { MemberStorage } from "../disk/storage.ts";

/**
 * Holds `etcdIndex` after a restore, and `etcdIndex/floor/raftIndex/term` after step 2. It is in effect only
 * while the store is at `etcdIndex`.
 */
export const AGREEMENT_PATH: string = "/0/index_floor";

/** Exceeds the entries and elections that members without the snapshot can add. */
const RAFT_JUMP = 2 ** 20;
/** The leader repeats step 2 at this interval until it is applied. */
const PROPOSAL_INTERVAL_MS = 500;

export interface FloorAgreementDeps {
  readonly id: NodeId;
  readonly store: Store;
  /** The durable part of the raft log. */
  readonly memory: MemoryStorage;
  readonly spoolSnapshot?: MemberStorage["spoolSnapshot"];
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
  #proposeAtMs = 0;

  constructor(deps: FloorAgreementDeps) {
    this.#deps = deps;
    const { store, memory } = deps;
    this.#isPending = this.#read()[0] === store.index || this.#isAtSnapshot(memory.initialState().hardState);
  }

  /** Whether the member must hold its proposals. */
  get isPending(): boolean {
    return this.#isPending;
  }

  /** Takes the next step. Call it several times per second. */
  tick(): void {
    if (!this.#isPending || this.#isInstalling) return;
    const { store, node, onFatal } = this.#deps;
    const [etcdIndex, floor, raftIndex = 0, term = 0] = this.#read();
    if (etcdIndex !== store.index) {
      if (!this.#isAtSnapshot(node().status())) this.#finish(floor);
    } else if (floor !== undefined) this.#install(floor, raftIndex, term).catch(onFatal);
    else if (!this.#maybeCommit()) this.#maybePropose();
  }

  #read(): readonly number[] {
    return this.#deps.store.peek(AGREEMENT_PATH)?.split("/").map(Number) ?? [];
  }

  /** Whether the member is between steps 3 and 4. */
  #isAtSnapshot({ commit }: { readonly commit: number }): boolean {
    const [, floor, raftIndex = 0] = this.#read();
    return floor === this.#deps.store.index && commit <= raftIndex;
  }

  /**
   * Commits the compare-and-swap if the term has jumped after it in the raft log, and returns whether it has.
   *
   * Only step 3 makes the term jump, so a compare-and-swap is committed. The leader that appended the last entry
   * had it, and it is the first one, because any later one fails. Raft cannot find that out by itself: the
   * members with the snapshot acknowledge no entry of this raft log, yet lose every election against it.
   */
  #maybeCommit(): boolean {
    const { memory } = this.#deps;
    const entries = memory.entries(memory.firstIndex(), memory.lastIndex() + 1, Infinity);
    if ("reason" in entries) return false;
    const swap = entries.find(
      ({ type, data }) =>
        type === EntryType.Normal && data !== null && decodeRequest(data)?.path === AGREEMENT_PATH,
    );
    if (swap === undefined || entries.at(-1)!.term < swap.term + RAFT_JUMP / 2) return false;
    const message = this.#messageFromLeader(MessageType.Heartbeat, 0);
    message.commit = swap.index;
    this.#deps.node().step(message);
    return true;
  }

  #maybePropose(): void {
    const { store, node, clock, logger } = this.#deps;
    const { role, commit, term } = node().status();
    if (role !== Role.Leader || clock.now() < this.#proposeAtMs) return;
    this.#proposeAtMs = clock.now() + PROPOSAL_INTERVAL_MS;
    const floor = recoveredIndex(store.index + 1, indexFloorAt(store, clock.unixMs()), logger);
    const request = newRequest("PUT", AGREEMENT_PATH);
    request.prevValue = String(store.index);
    request.val = [store.index + 1, floor, commit + RAFT_JUMP, term + RAFT_JUMP].join("/");
    node().submit(encodeRequest(request));
  }

  async #install(floor: number, index: number, term: number): Promise<void> {
    const { store, node, clock } = this.#deps;
    const etcdIndex = store.index;
    const isDue = (): boolean => store.index === etcdIndex && node().status().commit < index;
    if (!isDue()) return;
    this.#isInstalling = true;
    const pause = (): Promise<void> => new Promise((resolve) => clock.defer(resolve));
    const meta = { index, term, confState: node().appliedConfState };
    const snapshot = await this.#buffer(meta, store.freezeRaw(floor).encode({ pause }));
    this.#isInstalling = false;
    if (snapshot === null || !isDue()) return snapshot?.source?.spool?.discard();
    const message = this.#messageFromLeader(MessageType.Snap, term);
    message.snapshot = snapshot;
    node().step(message);
  }

  /** Stores the state like a snapshot from a leader. Returns null if the member stops meanwhile. */
  async #buffer(meta: SnapshotMeta, state: AsyncIterable<Uint8Array>): Promise<Snapshot | null> {
    const { spoolSnapshot } = this.#deps;
    if (spoolSnapshot === undefined) return { meta, data: await buffer(state) };
    try {
      return { meta, data: null, source: await spoolSnapshot(state, () => meta) };
    } catch (error) {
      if (error instanceof WalError && error.code === "E_CLOSED") return null;
      throw error;
    }
  }

  /** Creates a message that raft accepts as a leader's. If this member leads, that requires a later term. */
  #messageFromLeader(type: MessageType, minTerm: number): Message {
    const { id, node } = this.#deps;
    const { role, term } = node().status();
    return new Message(type, id, NONE, Math.max(minTerm, term + (role === Role.Leader ? 1 : 0)));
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
