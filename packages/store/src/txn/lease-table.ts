// The leases of a tree, the files attached to each, and the lease clock. The tree updates it on every write and
// removal, as it does the TTL heap. Hot path: `forget`.

import { assert } from "@kv/shared/assert";
import { LEASE_BYTES, stringBytes } from "../memory-cost.ts";
import type { StoreNode } from "../node.ts";
import { LeaseDeadlines } from "./lease-deadlines.ts";

/** A lease. A renewal replaces the record, so a copy-on-write view can share it. */
export interface Lease {
  /** 16 lower-case hex digits. */
  readonly id: string;
  /** The lifetime after the grant and after each renewal, in seconds. */
  readonly ttl: number;
  /** The time on the lease clock at which the lease expires. */
  readonly deadlineMs: number;
  /** The user who may use the lease, or null if every caller may. The name "" stands for callers without credentials. */
  readonly owner: string | null;
  /**
   * The end of a v3 lease removes the directories that it empties, unless they are at most this deep.
   *
   * @internal
   */
  readonly keptDepth?: number;
}

/** Reports whether the v3 API has granted a lease. The data format marks that only by the presence of `keptDepth`. */
export function isV3Lease(lease: Lease | null | undefined): lease is Lease & { readonly keptDepth: number } {
  return lease?.keptDepth !== undefined;
}

const NO_FILES: ReadonlySet<StoreNode> = new Set();

/** Holds leases in the order of their grants, which is the same on every member and is kept by snapshots. */
export class LeaseTable {
  clockMs = 0;
  readonly #leases = new Map<string, Lease>();
  /** @internal */
  readonly deadlines: LeaseDeadlines = new LeaseDeadlines();
  /** The files of each lease that has any. */
  readonly #files = new Map<string, Set<StoreNode>>();
  readonly #countByOwner = new Map<string | null, number>();
  #sizeBytes = 0;

  /** @internal */
  get countByOwner(): ReadonlyMap<string | null, number> {
    return this.#countByOwner;
  }

  get leases(): ReadonlyMap<string, Lease> {
    return this.#leases;
  }

  /** Estimated memory of the leases. The cost of a file already covers its attachment. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Whether any file is attached to a lease. */
  get hasFiles(): boolean {
    return this.#files.size > 0;
  }

  /** Returns the lease if it exists and `user` may use it. A null `user` may use every lease. */
  usable(id: string, user: string | null): Lease | null {
    const lease = this.#leases.get(id);
    if (lease === undefined) return null;
    return user === null || lease.owner === null || lease.owner === user ? lease : null;
  }

  /** Adds a lease, or replaces its record. */
  put(lease: Lease): void {
    if (!this.#leases.has(lease.id)) this.#count(lease, 1);
    this.deadlines.put(lease);
    this.#leases.set(lease.id, lease);
  }

  /** Removes a lease that has no files. */
  delete(lease: Lease): void {
    assert(!this.#files.has(lease.id), "a lease is removed after its files");
    this.#leases.delete(lease.id);
    this.#count(lease, -1);
    this.deadlines.delete(lease.id);
  }

  #count(lease: Lease, change: 1 | -1): void {
    this.#sizeBytes += change * leaseBytes(lease);
    const user = lease.owner === "" ? null : lease.owner;
    const count = (this.#countByOwner.get(user) ?? 0) + change;
    if (count === 0) this.#countByOwner.delete(user);
    else this.#countByOwner.set(user, count);
  }

  /** Returns the live set of a lease's files. */
  filesOf(id: string): ReadonlySet<StoreNode> {
    return this.#files.get(id) ?? NO_FILES;
  }

  /** Detaches and returns all files of a lease, which the caller must then remove from the tree. @internal */
  takeFiles(id: string): ReadonlySet<StoreNode> {
    const files = this.filesOf(id);
    this.#files.delete(id);
    return files;
  }

  /** Attaches a file. While a snapshot is loaded, the lease itself is added later. */
  attach(node: StoreNode, id: string): void {
    node.lease = this.#leases.get(id)?.id ?? id; // each request has its own copy of the ID
    const files = this.#files.get(id);
    if (files === undefined) this.#files.set(id, new Set([node]));
    else files.add(node);
  }

  /** Removes a file from its lease. The node keeps its `lease` field, which a copy-on-write view may still read. */
  forget(node: StoreNode): void {
    if (node.lease === undefined) return;
    const files = this.#files.get(node.lease);
    if (files?.delete(node) === true && files.size === 0) this.#files.delete(node.lease);
  }

  /** Reports whether only files are attached, and only to leases that exist. */
  isConsistent(): boolean {
    for (const [id, files] of this.#files) {
      if (!this.#leases.has(id)) return false;
      for (const node of files) if (node.isDirectory) return false;
    }
    return true;
  }

  /** Throws unless the attached files are exactly the leased ones among `nodes`. For tests. */
  checkInvariants(nodes: Iterable<StoreNode>): void {
    let unmatched = 0;
    for (const files of this.#files.values()) unmatched += files.size;
    for (const node of nodes) {
      if (node.lease === undefined) continue;
      assert(this.filesOf(node.lease).has(node), "a leased file is attached to its lease");
      unmatched--;
    }
    assert(unmatched === 0 && this.isConsistent(), "leases hold only files that are in the tree");
  }
}

function leaseBytes({ owner }: Lease): number {
  return LEASE_BYTES + stringBytes(owner ?? "");
}
