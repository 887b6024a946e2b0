// What a member holds, worked out from its files by somebody who does not start it: the same entries go through the
// same applier as in a running one.

import {
  ConfChangeType,
  EMPTY_CONF_STATE,
  EntryType,
  NONE,
  type ConfChange,
  type Entry,
  type NodeId,
  type Snapshot,
} from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import { Store, type UnixNanos } from "@kv/store";
import { Cluster, ETCD_35, NAMESPACES, VERSION_PATH } from "../cluster/cluster.ts";
import { RELEASE } from "../config.ts";
import { IdGenerator } from "../requests/id-generator.ts";
import { Wait } from "../requests/wait.ts";
import type { Member } from "../server-api.ts";
import { Applier } from "../replica/applier.ts";

/** The state of a member as of one entry. Give it the snapshot, if there is one, and then every entry behind it. */
export class StoredState {
  readonly store: Store;
  readonly #cluster: Cluster;
  readonly #applier: Applier;
  readonly #voters = new Set<NodeId>();
  #learners = new Set<NodeId>();
  #hasEarlyUpdate = false;
  #revisedAt: number | null = null;

  /**
   * `now` is for the seconds that are left of a TTL. With `isEtcd35` all entries are applied as by that release, also those
   * from before an upgrade to it: see {@link StoredState.revisedAt}.
   */
  constructor(now: () => UnixNanos, { isEtcd35 = false }: { readonly isEtcd35?: boolean } = {}) {
    this.store = new Store({ namespaces: NAMESPACES, now });
    this.#cluster = new Cluster(NONE, this.store, {
      onVersion: nobodyListens,
      ownVersion: RELEASE.version,
      forgetsNewerVersions: true, // of etcd 3, whose directories are read too
    });
    this.#applier = new Applier(
      {
        store: this.store,
        cluster: this.#cluster,
        ids: new IdGenerator(NONE, 0),
        requests: new Wait(),
        membership: { settle: () => undefined },
        members: { memberAdded: nobodyListens, memberUpdated: nobodyListens, memberRemoved: nobodyListens },
        onForeignEntry: nobodyListens,
        mayUpdateDirectory: () => {
          this.#hasEarlyUpdate = true;
          return !isEtcd35;
        },
      },
      { index: 0, term: 0 },
    );
  }

  /** Index of the last entry that is in it. */
  get index(): number {
    return this.#applier.index;
  }

  /** Who decides with whom, as raft has it; ascending. */
  get voters(): readonly NodeId[] {
    const voters = [...this.#voters].filter((id) => !this.#cluster.isRemoved(id));
    return voters.toSorted((a, b) => a.length - b.length || (a < b ? -1 : 1));
  }

  /** Ascending by numeric id. */
  get members(): readonly Member[] {
    return this.#cluster.members();
  }

  /** Those of them without a vote. */
  get learners(): readonly NodeId[] {
    return [...this.#learners];
  }

  /** It is a member, or was one. Nobody knows the id of a backup. */
  hasKnown(id: NodeId): boolean {
    return this.#voters.has(id) || this.#cluster.member(id) !== null || this.#cluster.isRemoved(id);
  }

  /** As it was set, also one that is newer than this release; null while undecided. */
  get clusterVersion(): string | null {
    return this.store.peek(VERSION_PATH);
  }

  /**
   * The entry that tells of an upgrade to etcd 3.5, if directories were updated in the entries before it. That release refuses
   * such updates when it reads them anew, so what it serves is the state with `isEtcd35`. Null where both are the same, and
   * when the cluster has left that version.
   */
  get revisedAt(): number | null {
    return this.clusterVersion === ETCD_35 ? this.#revisedAt : null;
  }

  /** Whether the cluster has removed the member; its id is never used again. */
  isRemoved(id: NodeId): boolean {
    return this.#cluster.isRemoved(id);
  }

  /** @throws {StoreDataError} when its data is no store. */
  restore({ meta, data }: Snapshot): void {
    this.store.recover(data ?? new Uint8Array());
    this.#cluster.recover();
    this.#applier.restored(meta);
    this.#hasEarlyUpdate = false;
    this.#revisedAt = null;
    this.#voters.clear();
    for (const id of (meta.confState ?? EMPTY_CONF_STATE).voters) this.#voters.add(id);
    this.#learners = new Set(meta.confState?.learners);
  }

  /** @throws {Error} when a member could not go on either. */
  apply(entry: Entry): void {
    this.#applier.apply([entry]);
    if (this.#hasEarlyUpdate && this.clusterVersion === ETCD_35) this.#revisedAt ??= entry.index;
    if (entry.type !== EntryType.ConfChange || entry.data === null) return;
    this.#noteChange(this.#applier.applyConfChange(decodeConfChange(entry.data)));
  }

  #noteChange({ type, nodeId }: ConfChange): void {
    if (nodeId === NONE) return; // refused
    if (type === ConfChangeType.AddLearner) this.#learners.add(nodeId);
    else if (type !== ConfChangeType.UpdateNode) this.#learners.delete(nodeId);
    if (type === ConfChangeType.AddNode) this.#voters.add(nodeId);
    else if (type === ConfChangeType.RemoveNode) this.#voters.delete(nodeId);
  }
}

function nobodyListens(): void {}
