// Rebuilds a member's state from its files, offline, with the same applier that a running member uses.

import { EntryType, NONE, type Entry, type NodeId, type Snapshot, type SnapshotMeta } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import { compareNodeIds } from "@kv/raft/internal";
import type { Store, UnixNanos } from "@kv/store";
import { Cluster, ETCD_35, newStore } from "../cluster/cluster.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { ConfChangeFold } from "../cluster/conf-change-fold.ts";
import { RELEASE } from "../config/config.ts";
import { IdGenerator } from "../propose/id-generator.ts";
import { Wait } from "../propose/wait.ts";
import type { Member } from "../api/server-api.ts";
import { Applier } from "../apply/applier.ts";

/** A member's state at one raft index. Restore the snapshot, if any, and then apply every entry after it. */
export class StoredState {
  readonly store: Store;
  readonly #cluster: Cluster;
  readonly #applier: Applier;
  #conf = new ConfChangeFold();
  #hasEarlyUpdate = false;
  #revisedAt: number | null = null;

  /**
   * `now` is used for remaining TTLs. `isEtcd35` applies all entries as etcd 3.5 does, including those from
   * before the upgrade to it: see {@link StoredState.revisedAt}. `from` continues in a store that already holds
   * the snapshot with the given metadata.
   */
  constructor(
    now: () => UnixNanos,
    {
      isEtcd35 = false,
      from,
    }: {
      readonly isEtcd35?: boolean;
      readonly from?: { readonly store: Store; readonly meta: SnapshotMeta };
    } = {},
  ) {
    this.store = from?.store ?? newStore(now);
    this.#cluster = new Cluster(NONE, this.store, {
      onVersion: ignore,
      ownVersion: RELEASE.version,
      forgetsNewerVersions: true, // etcd 3 directories must be readable too
    });
    this.#applier = new Applier(
      {
        store: this.store,
        cluster: this.#cluster,
        ids: new IdGenerator(NONE, 0),
        now: () => 0,
        requests: new Wait(),
        membership: { settle: () => undefined },
        members: { memberAdded: ignore, memberUpdated: ignore, memberRemoved: ignore },
        onForeignEntry: ignore,
        mayUpdateDirectory: () => {
          this.#hasEarlyUpdate = true;
          return !isEtcd35;
        },
      },
      { index: 0, term: 0 },
    );
    if (from !== undefined) this.#continueFrom(from.meta);
  }

  /** The index of the last applied entry. */
  get index(): number {
    return this.#applier.index;
  }

  /** The voters in raft's configuration, sorted by ID. */
  get voters(): readonly NodeId[] {
    return [...this.#conf.voters].filter((id) => !this.#cluster.isRemoved(id)).toSorted(compareNodeIds);
  }

  /** Sorted by numeric ID. */
  get members(): readonly Member[] {
    return this.#cluster.members();
  }

  /** The non-voting members. */
  get learners(): readonly NodeId[] {
    return [...this.#conf.learners];
  }

  /** Whether `id` is or was a member. A backup's ID never was. */
  hasKnown(id: NodeId): boolean {
    return this.#conf.voters.has(id) || this.#cluster.member(id) !== null || this.#cluster.isRemoved(id);
  }

  /** The stored cluster version, which may be that of etcd 3; null while undecided. */
  get clusterVersion(): string | null {
    return this.store.peek(VERSION_PATH);
  }

  /**
   * The index of the upgrade to etcd 3.5, if earlier entries updated directories. etcd 3.5 rejects such
   * updates on replay, so it serves the state that `isEtcd35` gives. Null if both states are equal, or if the
   * cluster version has changed since.
   */
  get revisedAt(): number | null {
    return this.clusterVersion === ETCD_35 ? this.#revisedAt : null;
  }

  /** Whether the cluster has removed the member. Its ID is never reused. */
  isRemoved(id: NodeId): boolean {
    return this.#cluster.isRemoved(id);
  }

  /** @throws {StoreDataError} if the data is malformed; an `Error` if it requires a newer kvd. */
  restore({ meta, data }: Snapshot): void {
    this.store.recover(data ?? new Uint8Array());
    this.#continueFrom(meta);
  }

  #continueFrom(meta: SnapshotMeta): void {
    this.#cluster.recover();
    this.#applier.restored(meta);
    this.#hasEarlyUpdate = false;
    this.#revisedAt = null;
    this.#conf = new ConfChangeFold(meta.confState);
  }

  /** @throws {Error} if the entry would also stop a running member. */
  apply(entry: Entry): void {
    this.#applier.apply([entry]);
    if (this.#hasEarlyUpdate && this.clusterVersion === ETCD_35) this.#revisedAt ??= entry.index;
    if (entry.type !== EntryType.ConfChange || entry.data === null) return;
    const change = this.#applier.applyConfChange(decodeConfChange(entry.data));
    if (change.nodeId !== NONE) this.#conf.apply(change); // NONE: the applier rejected it
  }
}

function ignore(): void {}
