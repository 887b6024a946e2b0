// Finds the time of the oldest state from which a member's WAL can be replayed up to the present.
//
// A snapshot from the leader, or a recovery, leaves a gap that only the WAL's content shows. The member therefore
// reads its WAL once after it starts, in the background. After that, it reads only up to the first timestamp after the
// oldest snapshot, and only if that snapshot has changed.

import type { Entry } from "@kv/raft";
import { WalError, type DiskStorage } from "@kv/wal";
import { timeOf } from "../entries/sync-time.ts";
import type { Clock } from "../runtime/clock.ts";

type Files = Awaited<ReturnType<DiskStorage["listFiles"]>>;
type Position = Files["snapshots"][number]["position"];

/** The first delay if no timestamp follows the snapshot yet. It doubles, because etcd 3 may never log one. */
const RETRY_MS = 500;
/** Leaves the event loop to requests after each chunk. */
const CHUNK_PAUSE_MS = 2;

export interface FileReachDeps {
  readonly listFiles: DiskStorage["listFiles"];
  readonly clock: Clock;
  /** The raft index of the last snapshot from the leader since the start, or 0. */
  readonly restoredIndex: () => number;
  readonly isStopped: () => boolean;
}

export class FileReach {
  readonly #deps: FileReachDeps;
  #start: { readonly index: number; readonly unixMs: number } | null = null;
  /** A replay from a lower raft index ends at a gap or at corruption. */
  #minIndex = 0;
  #hasReadAll = false;
  #searching: Promise<void> | null = null;
  #isStale = true;
  #retry = { atMs: 0, delayMs: RETRY_MS };

  constructor(deps: FileReachDeps) {
    this.#deps = deps;
  }

  /** Unix milliseconds, or null while it is unknown. */
  get startMs(): number | null {
    return this.#start !== null && this.#start.index >= this.#deps.restoredIndex()
      ? this.#start.unixMs
      : null;
  }

  /** A raft index after the last gap in the WAL, and not after the first snapshot that follows the gap. */
  get gapIndex(): number {
    return this.#minIndex;
  }

  /** Makes the next `update` look at the files again. */
  purged(): void {
    this.#isStale = true;
  }

  /** Call it periodically. It does nothing if the result is current. @throws {WalError} `E_IO` */
  async update(): Promise<void> {
    const { clock, restoredIndex } = this.#deps;
    while (this.#searching !== null) await this.#searching;
    if (restoredIndex() > this.#minIndex) {
      this.#minIndex = restoredIndex();
      this.#retry = { atMs: 0, delayMs: RETRY_MS };
    }
    if (!this.#isStale && (this.startMs !== null || clock.now() < this.#retry.atMs)) return;
    this.#isStale = false;
    try {
      await (this.#searching = this.#deps.listFiles().then((files) => this.#search(files)));
    } finally {
      this.#searching = null;
      const { delayMs } = this.#retry;
      this.#retry = { atMs: clock.now() + delayMs, delayMs: this.#start === null ? 2 * delayMs : RETRY_MS };
    }
  }

  async #search({ snapshots, segments, replay }: Files): Promise<void> {
    const firstIndex = segments[0]?.position.index ?? Infinity;
    for (const base of [{ index: 0, term: 0 }, ...snapshots.map(({ position }) => position)]) {
      if (base.index < Math.max(firstIndex, this.#minIndex)) continue;
      if (base.index === this.#start?.index) return;
      this.#start = null;
      if (await this.#replay(base, replay(base))) return;
    }
    this.#start = null;
  }

  /** Returns false if the WAL breaks after `base`. */
  async #replay(base: Position, batches: AsyncIterable<readonly Entry[]>): Promise<boolean> {
    const { clock, isStopped } = this.#deps;
    let unixMs: number | null = null;
    let reached = base.index;
    try {
      for await (const entries of batches) {
        for (const entry of entries) unixMs ??= timeOf(entry);
        reached = entries.at(-1)?.index ?? reached;
        if (isStopped() || (unixMs !== null && this.#hasReadAll)) break;
        await new Promise<void>((resolve) => void clock.after(CHUNK_PAUSE_MS, resolve));
      }
    } catch (error) {
      if (!(error instanceof WalError) || error.code === "E_IO") throw error;
      this.#minIndex = Math.max(this.#minIndex, reached + 1);
      return false;
    }
    this.#hasReadAll = true;
    if (unixMs !== null) this.#start = { index: base.index, unixMs };
    return true;
  }
}
