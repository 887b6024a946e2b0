// Makes a leader step down if it holds writes back, because its disk has stalled or its application is throttled.
//
// The leader keeps sending heartbeats, so no follower campaigns, but its own proposals wait. In a server those
// include the entries that expire keys, so a lock held from the same machine would block its failover.
// A leader that works ahead of its disk has no such problem until it reaches its limit.

import type { RawNode } from "../raw-node.ts";
import { Role } from "../types.ts";
import type { UnsavedEntries } from "./unsaved-entries.ts";

/** Steps down if a stall lasts longer than an election timeout while the followers' disks work. */
export class DiskStallDetector {
  readonly #raft: RawNode;
  readonly #unsaved: UnsavedEntries;
  readonly #electionTicks: number;
  /** The length of the stall, during which the node has waited for one save or has been throttled. */
  #waitedTicks = 0;
  /** The first entry that was not saved when the stall began. Valid while `#waitedTicks` is above 0. */
  #firstUnsaved = 0;

  constructor(raft: RawNode, unsaved: UnsavedEntries, electionTicks: number) {
    this.#raft = raft;
    this.#unsaved = unsaved;
    this.#electionTicks = electionTicks;
  }

  /** Records that a save has finished. */
  saved(): void {
    if (!this.#unsaved.isThrottled) this.#waitedTicks = 0;
  }

  /** Records ticks that have passed. */
  tick(tickCount: number, isSaving: boolean): void {
    const raft = this.#raft;
    if (this.#waitedTicks === 0) this.#firstUnsaved = raft.savedIndex + 1;
    this.#waitedTicks = isSaving || this.#unsaved.isThrottled ? this.#waitedTicks + tickCount : 0;
    if (this.#waitedTicks <= this.#electionTicks || raft.role !== Role.Leader) return;
    if (this.#unsaved.hasCapacity) return;
    // The followers must save an entry during the stall. If all disks stall, a new leader is no better. A save of
    // the hard state alone leaves no such entry, so propose an empty one.
    if (raft.lastIndex < this.#firstUnsaved) raft.propose(new Uint8Array(0));
    // A transfer has one election timeout to succeed before the next attempt.
    else if (this.#haveOthersSaved() && raft.stepDown()) this.#waitedTicks = 0;
  }

  /** Whether the voters that have saved `#firstUnsaved` form a quorum without this node. */
  #haveOthersSaved(): boolean {
    const { id, config, progress } = this.#raft.status();
    const saved = config.voters.filter((one) => one !== id && progress![one]!.match >= this.#firstUnsaved);
    return saved.length > config.voters.length / 2;
  }
}
