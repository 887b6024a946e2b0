// The random ID of a cluster's raft log, which each member stores in member/log-id. It needs no entry of its own, so it
// also works alongside etcd and older releases. A running member gets it in one of three ways:
//
// - If it has the start of the log, the ID is a hash of the first request, which has a random request ID or a time.
// - Otherwise it adopts the ID of the leader whose snapshot it installs, or that of its peers once it is healthy.
// - If no member has either, as after a restore or an upgrade, the member with the lowest ID draws a random one.
//
// The ID is durable before a snapshot replaces the start of the log. Otherwise a crash would leave a long log without
// an ID, which a lagging peer could mistake for one of an earlier cluster.
//
// Two operations begin a new log, and store its ID before the member starts. Each makes one half of the ID random, so
// that two runs of the operation on the same data get different IDs:
//
// - The takeover of etcd 3's data draws the first half. The second half identifies the plan that the members agreed on.
//   If a member's release cannot handle a drawn ID, the plan's ID is used whole.
// - A forced recovery (--force-new-cluster) draws the second half. The first half stays, so that the transport recognizes
//   the members that the recovery has dropped, and can notify them of their removal. A log without an ID gets none.

import type { MemoryStorage, NodeId, Snapshot } from "@kv/raft";
import { compareNodeIds } from "@kv/raft/internal";
import { assert } from "@kv/shared/assert";
import { hashFirstRequest, hashOf } from "./log-digest.ts";

/** Matches an ID, as opposed to the other values of `LogId.report`. */
export const LOG_ID: RegExp = /^[0-9a-f]{16}$/;

/** The file member/log-id. */
export interface LogIdFile {
  readonly stored: string | null;
  save(record: { member: string; logId: string }): Promise<void>;
}

/** The raft log that a member has started with. */
export interface StartedLog {
  readonly id: NodeId;
  readonly memory: MemoryStorage;
  /** Absent without a data directory. */
  readonly logId?: LogIdFile | undefined;
}

/** One member's knowledge of the ID. */
export class LogId {
  readonly #started: StartedLog;
  readonly #offered = new WeakMap<Snapshot, string>();
  /**
   * Invariant: if it differs from `#durable`, it is the hash of the first request, and no snapshot has replaced that.
   */
  #value: string | null;
  /** The ID in the file. Invariant: if there is one, it equals `#value`. */
  #durable: string | null;
  /** The only write of the file, once it has begun. */
  #saved: Promise<void> | null;

  constructor(started: StartedLog) {
    this.#started = started;
    this.#value = this.#durable = started.logId?.stored ?? null;
    this.#saved = this.#value === null ? null : Promise.resolve();
  }

  /** Null while it is unknown. */
  get value(): string | null {
    return (this.#value ??= hashFirstRequest(this.#started.memory));
  }

  /** Whether another ID has the same first half, which a forced recovery keeps. */
  isRelated(other: string): boolean {
    return this.value !== null && spliceLogId(other, this.value) === this.value;
  }

  /** Looks for the ID among the applied entries, before a snapshot discards them. */
  findThrough(appliedIndex: number): void {
    this.#value ??= hashFirstRequest(this.#started.memory, appliedIndex);
  }

  /** The ID, `pending` while the member's own log may still give it, or `none`. */
  get report(): string {
    return this.value ?? (this.#started.memory.firstIndex() === 1 ? "pending" : "none");
  }

  /** Stores an ID, unless an earlier call has done so. An ID from a peer appears in `value` only once it is durable. */
  save(logId: string): Promise<void> {
    return (this.#saved ??= (async () => {
      await this.#started.logId?.save({ member: this.#started.id, logId });
      this.#value = this.#durable = logId;
    })());
  }

  /** Records the ID that came with a snapshot. It takes effect only if raft installs that snapshot. */
  offer(snapshot: Snapshot, logId: string): void {
    if (LOG_ID.test(logId)) this.#offered.set(snapshot, logId);
  }

  /** Stores this member's ID, or else the one that came with `received`. Await it before saving any snapshot. */
  async saveBeforeSnapshot(received?: Snapshot): Promise<void> {
    const logId = this.value ?? (received && this.#offered.get(received));
    if (logId !== undefined) await this.save(logId);
  }

  /** Resolves when no write is in progress. The caller of `save` reports a failure. */
  async settle(): Promise<void> {
    await Promise.allSettled([this.#saved ?? Promise.resolve()]);
  }

  /** Throws if an invariant of the fields is violated. For tests. */
  checkInvariants(): void {
    const { memory } = this.#started;
    if (this.#durable !== null) assert(this.#value === this.#durable, "a stored log ID never changes");
    if (this.#value === null) return;
    assert(LOG_ID.test(this.#value), "a log ID has 16 hexadecimal digits");
    if (this.#durable !== null) return;
    assert(memory.firstIndex() === 1, "the log ID is durable before a snapshot replaces the log's start");
    assert(this.#value === hashFirstRequest(memory, memory.lastIndex()), "a log ID from a peer is durable");
  }
}

/** Returns the ID for a member that has none, given the `LogId.report` of each peer, or null if it has to wait. */
export function chooseLogId(
  own: NodeId,
  reports: ReadonlyMap<NodeId, string | undefined>,
  random: (n: number) => number,
): string | null {
  const [known, another] = new Set([...reports.values()].filter((report) => LOG_ID.test(report ?? "")));
  if (known !== undefined) return another === undefined ? known : null;
  const mayDraw = [...reports].every(([peer, report]) => report === "none" && compareNodeIds(own, peer) < 0);
  return mayDraw ? drawLogId(random) : null;
}

export function drawLogId(random: (n: number) => number): string {
  return hashOf(`${random(2 ** 32)} ${random(2 ** 32)}`);
}

/** Returns the ID that has the first half of `head` and the second half of `tail`. */
export function spliceLogId(head: string, tail: string): string {
  return head.slice(0, head.length / 2) + tail.slice(tail.length / 2);
}
