// Lets a node work ahead of its own disk. A committed entry is durable on a quorum, which need not include this node.
//
//   … saved | committed, and applied ahead of the disk | waiting for the disk or for a commit …
//           savedIndex                                 #through
//
// Only applying and proposing get ahead. Acknowledgements, votes, configuration changes and snapshots follow the save.

import type { RawNode } from "../raw-node.ts";
import { isOnlyVoter } from "../rejoin.ts";
import { EntryType, type Entry } from "../types.ts";
import type { AppendQueue } from "./append-queue.ts";

/** Further limits on what a node applies ahead of its disk. */
export interface UnsavedRules {
  /** Whether the node may currently work ahead of its disk. */
  readonly isAllowed: () => boolean;
  /** Whether a normal entry must be saved before it is applied. */
  readonly needsSave: (entry: Entry) => boolean;
  /** Whether the application holds writes back, for example until a snapshot is written. */
  readonly isThrottled: () => boolean;
}

export interface UnsavedEntriesOptions {
  readonly raft: RawNode;
  readonly appends: AppendQueue;
  /** `NodeOptions.maxUnsavedBytes`. */
  readonly maxBytes: number;
  readonly rules: UnsavedRules | undefined;
}

/** Decides which committed entries may be applied before they are saved. */
export class UnsavedEntries {
  readonly #options: UnsavedEntriesOptions;
  /** Invariant: it is at most the commit index, and no unsaved entry up to it needs a save. */
  #through = 0;
  /** The index of the latest entry that was found to need a save. */
  #barrier = 0;
  #waiters: { readonly index: number; readonly resolve: () => void }[] = [];

  constructor(options: UnsavedEntriesOptions) {
    this.#options = options;
  }

  /** Whether the node works ahead of its disk. A sole voter cannot, because its disk is the quorum. */
  get isOn(): boolean {
    const { raft, maxBytes, rules } = this.#options;
    return maxBytes > 0 && !isOnlyVoter(raft.confState, raft.id) && rules?.isAllowed() !== false;
  }

  /** Whether the node can apply more entries without its disk. */
  get hasCapacity(): boolean {
    const { raft, appends, maxBytes } = this.#options;
    const isBelowLimit = appends.unsavedBytes < maxBytes && !this.isThrottled;
    return isBelowLimit && this.#barrier <= raft.savedIndex && this.isOn;
  }

  /** See `UnsavedRules.isThrottled`. */
  get isThrottled(): boolean {
    return this.#options.rules?.isThrottled() === true;
  }

  /** Whether the disk may lack an entry that the node has let be applied. */
  get isAheadOfDisk(): boolean {
    return this.#through > 0 && !this.isSaved(this.#through);
  }

  /** Whether an entry changes the membership, or state that the application treats with the same care. */
  readonly needsSave = (entry: Entry): boolean =>
    entry.type !== EntryType.Normal || this.#options.rules?.needsSave(entry) === true;

  /** Lets raft hand out the committed entries that need not wait for the disk. Call it before each Ready. */
  release(): void {
    const { raft } = this.#options;
    const first = Math.max(raft.savedIndex, this.#through) + 1;
    if (raft.commit < first || !this.hasCapacity) return;
    for (const entry of raft.entries(first, raft.commit + 1)) {
      if (this.needsSave(entry)) {
        this.#barrier = entry.index;
        break;
      }
      this.#through = entry.index;
    }
    raft.allowUnsavedThrough(this.#through);
  }

  /** Whether the node has let an entry at or after `index` be applied ahead of the disk. */
  hasReleased(index: number): boolean {
    return this.#through >= index;
  }

  /** Whether an applied entry is on the disk. A pending snapshot hides whether the entries before it are. */
  isSaved(index: number): boolean {
    const { raft } = this.#options;
    return !this.hasReleased(index) || (index <= raft.savedIndex && raft.unstableSnapshot === null);
  }

  /** Resolves when `isSaved(index)` holds, or at `close`. */
  whenSaved(index: number): Promise<void> {
    return new Promise((resolve) => void this.#waiters.push({ index, resolve }));
  }

  /** Call it after raft has learned of a save. */
  onSaved(): void {
    if (this.#waiters.length === 0) return;
    for (const { index, resolve } of this.#waiters) if (this.isSaved(index)) resolve();
    this.#waiters = this.#waiters.filter(({ index }) => !this.isSaved(index));
  }

  close(): void {
    for (const { resolve } of this.#waiters.splice(0)) resolve();
  }
}
