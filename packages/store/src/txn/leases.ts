// Grants, renews, revokes and expires leases.
//
// Deadlines refer to the lease clock, which is part of the replicated state and moves only in `advanceClock`. It
// is paused while the cluster has no leader, and wall clocks never affect it.

import { compareText, sortByText } from "@kv/shared/byte-strings";
import { keyOfStorePath } from "../key-space/key-mapping.ts";
import { pathOf, pathsOf, type StoreNode } from "../node.ts";
import { sortByComputedText } from "../sorted-runs.ts";
import { NANOS_PER_SECOND, type UnixNanos } from "../timestamp.ts";
import type { Tree } from "../tree.ts";
import { isV3Lease, type Lease } from "./lease-table.ts";

/** A path up to this length is built only once. */
const KEPT_PATH_UNITS = 1_024;

/** The files that `pathsOf` skips or returns in about a millisecond. */
const SLICE = { nodes: 32_768, paths: 1_024 } as const;

/** The limits of leases. They affect the result of applying an entry, so changing one needs a new feature level. */
export const LEASE_LIMITS = {
  /** The most leases in a store below feature level 3. From then on, the caller limits them. */
  count: 65_536,
  /** The most files on one lease: half the event history, so that watchers can follow its expiry. */
  keys: 512,
  /**
   * The maximum advance of the lease clock per tick. It is added to each deadline, to cover the tick in
   * progress.
   */
  tickMs: 1_000,
} as const;

/** After a tick has removed this many files, the remaining leases wait for the next tick. */
const EXPIRED_FILES_PER_TICK = 1_024;

/** From this feature level on, the number of leases depends on memory, which only a proposer may consider. */
export const MANY_LEASES_LEVEL = 3;

/** From `MANY_LEASES_LEVEL` on, a tick also stops after this many leases, which may have no files. */
const EXPIRED_LEASES_PER_TICK = 1_024;

/**
 * The reason why a lease operation failed. `lease-not-found` includes another user's lease, `lease-exists` is an ID
 * collision, and the others mean that the limit of leases, or of keys on one lease, was reached.
 */
export type LeaseFailure = "lease-not-found" | "lease-exists" | "too-many-leases" | "too-many-keys";

/** Returns the most files that a lease may have. */
export function keyLimitOf(lease: Lease | undefined): number {
  return isV3Lease(lease) ? Number.POSITIVE_INFINITY : LEASE_LIMITS.keys;
}

/** A file and its full path. */
export interface LeasedFile {
  readonly node: StoreNode;
  readonly path: string;
}

/** Removes files as one event group. `keptDepth` is that of their lease. */
type RemoveFiles = (
  action: "delete" | "expire",
  files: readonly LeasedFile[],
  keptDepth: number | undefined,
) => void;

/** Like `RemoveFiles`, for any number of files. It empties their list, and returns the directories that `keptDepth` has kept. */
type RemoveV3Files = (
  action: "delete" | "expire",
  files: StoreNode[],
  keptDepth: number,
) => readonly StoreNode[];

/** The longest TTL that a restore gives a file, in seconds. It keeps the expiration within 64-bit nanoseconds. */
const RESTORED_TTL_MAX = 2 ** 31 - 1;

/**
 * The leases of a store. Only removed files take a store index.
 *
 * A `user` argument is compared with the lease's owner. Pass null for a caller that may use every lease.
 */
export class Leases {
  /**
   * Called for each directory that the end of a v3 lease has emptied but not removed. It must not write.
   *
   * @internal
   */
  onDirectoryKept: ((path: string, owner: string | null) => void) | null = null;
  readonly #tree: () => Tree;
  readonly #removeFiles: RemoveFiles;
  readonly #removeV3Files: RemoveV3Files | undefined;
  readonly #featureLevel: () => number;
  #hasBacklog = false;

  /** @internal */
  constructor(
    tree: () => Tree,
    removeFiles: RemoveFiles,
    removeV3Files?: RemoveV3Files,
    featureLevel: () => number = () => 0,
  ) {
    this.#featureLevel = featureLevel;
    this.#removeV3Files = removeV3Files;
    this.#tree = tree;
    this.#removeFiles = removeFiles;
  }

  /** The number of leases. */
  get size(): number {
    return this.#tree().leases.leases.size;
  }

  /** The lease clock: the sum of all ticks. */
  get clockMs(): number {
    return this.#tree().leases.clockMs;
  }

  /** Whether the last tick reached its limit of files or leases, and left leases that were due to the next tick. */
  get hasBacklog(): boolean {
    return this.#hasBacklog;
  }

  /** Returns a lease, or null if it does not exist or belongs to another user. */
  get(id: string, user: string | null): Lease | null {
    return this.#tree().leases.usable(id, user);
  }

  /** Returns all leases, oldest grant first. */
  all(): readonly Lease[] {
    return [...this.#tree().leases.leases.values()];
  }

  /**
   * Returns up to `limit` leases whose deadline is at most `clockMs`, unordered.
   *
   * @internal
   */
  dueBy(clockMs: number, limit: number): readonly Lease[] {
    return this.#tree().leases.deadlines.dueBy(clockMs, limit);
  }

  /** Returns the full paths of a lease's files in byte order. A lease above `LEASE_LIMITS.keys` is not sorted. */
  keysOf(id: string): readonly string[] {
    const files = this.#tree().leases.filesOf(id);
    // Only the v3 API can attach that many, and sorting them would block the event loop.
    if (files.size > LEASE_LIMITS.keys) return pathsOf(files);
    return this.#sortedFiles(id).map(({ path }) => path);
  }

  /**
   * Yields the full paths of a lease's files that were written after an index, in no particular order. Null marks the
   * end of a slice of work, after which the store may have changed.
   *
   * @internal
   */
  *pathsOf(id: string, afterIndex: number): Generator<string | null, void, void> {
    let [nodeCount, pathCount] = [0, 0];
    for (const node of this.#tree().leases.filesOf(id)) {
      const isNew = node.modifiedIndex > afterIndex;
      if (isNew) yield pathOf(node);
      if (++nodeCount % SLICE.nodes === 0 || (isNew && ++pathCount % SLICE.paths === 0)) yield null;
    }
  }

  /** Returns the number of a lease's files. */
  keyCountOf(id: string): number {
    return this.#tree().leases.filesOf(id).size;
  }

  /** Returns the whole seconds of a lease's TTL that were left at the last tick. */
  remainingSeconds(lease: Lease): number {
    return Math.max(0, Math.floor((lease.deadlineMs - LEASE_LIMITS.tickMs - this.clockMs) / 1_000));
  }

  /** Creates a lease of `ttl` seconds. */
  grant(id: string, ttl: number, owner: string | null): Lease | LeaseFailure {
    const { leases } = this.#tree().leases;
    if (leases.has(id)) return "lease-exists";
    const isFull = leases.size >= LEASE_LIMITS.count && this.#featureLevel() < MANY_LEASES_LEVEL;
    return isFull ? "too-many-leases" : this.#start(id, ttl, owner, undefined);
  }

  /**
   * Creates a lease of the v3 API. The proposer checks the number of leases, so that limit is not part of the format.
   *
   * @internal
   */
  grantFlat(id: string, ttl: number, owner: string | null, keptDepth: number): Lease | "lease-exists" {
    return this.#tree().leases.leases.has(id) ? "lease-exists" : this.#start(id, ttl, owner, keptDepth);
  }

  /** Restarts a lease's TTL. This also saves a lease that is overdue but has not been removed yet. */
  renew(id: string, user: string | null): Lease | LeaseFailure {
    const lease = this.get(id, user);
    return lease === null
      ? "lease-not-found"
      : this.#start(lease.id, lease.ttl, lease.owner, lease.keptDepth);
  }

  /** Removes a lease and deletes its files. */
  revoke(id: string, user: string | null): Lease | LeaseFailure {
    const lease = this.get(id, user);
    if (lease === null) return "lease-not-found";
    this.#end(lease, "delete");
    return lease;
  }

  /**
   * Advances the lease clock by up to `LEASE_LIMITS.tickMs`, and expires leases in the order of deadline and ID.
   *
   * @returns The number of expired leases.
   */
  advanceClock(elapsedMs: number): number {
    const table = this.#tree().leases;
    table.clockMs += Math.min(elapsedMs, LEASE_LIMITS.tickMs);
    const leasesMax = this.#featureLevel() < MANY_LEASES_LEVEL ? Infinity : EXPIRED_LEASES_PER_TICK;
    let [leaseCount, fileCount] = [0, 0];
    let due = table.deadlines.firstDue(table.clockMs);
    while (due !== null && fileCount < EXPIRED_FILES_PER_TICK && leaseCount < leasesMax) {
      fileCount += this.#end(due, "expire");
      leaseCount++;
      due = table.deadlines.firstDue(table.clockMs);
    }
    this.#hasBacklog = due !== null;
    return leaseCount;
  }

  /** @internal Moves the lease clock outside the raft log, so only a single-member test server may call it. */
  skipClock(ms: number): void {
    this.#tree().leases.clockMs += ms;
  }

  /**
   * Removes all leases and resets the clock. Each leased file instead expires one lease TTL after `now`. This
   * takes no index and records no event, so use it only offline, to restore a backup.
   */
  replaceWithTtls(now: UnixNanos): void {
    const tree = this.#tree();
    for (const lease of this.all()) {
      const expiration = now + BigInt(Math.min(lease.ttl, RESTORED_TTL_MAX)) * NANOS_PER_SECOND;
      for (const node of tree.leases.filesOf(lease.id))
        tree.write(node, node.stored, expiration, node.modifiedIndex);
      tree.leases.delete(lease);
    }
    tree.leases.clockMs = 0;
  }

  #start(id: string, ttl: number, owner: string | null, keptDepth: number | undefined): Lease {
    const table = this.#tree().leases;
    const deadlineMs = table.clockMs + ttl * 1_000 + LEASE_LIMITS.tickMs;
    const lease =
      keptDepth === undefined ? { id, ttl, deadlineMs, owner } : { id, ttl, deadlineMs, owner, keptDepth };
    table.put(lease);
    return lease;
  }

  /** Returns the number of removed files. */
  #end(lease: Lease, action: "delete" | "expire"): number {
    const table = this.#tree().leases;
    const fileCount = table.filesOf(lease.id).size;
    if (isV3Lease(lease) && this.#removeV3Files !== undefined) {
      const files = inKeyOrder(table.takeFiles(lease.id));
      for (const directory of this.#removeV3Files(action, files, lease.keptDepth))
        this.onDirectoryKept?.(pathOf(directory), lease.owner);
    } else if (fileCount > 0) this.#removeFiles(action, this.#sortedFiles(lease.id), lease.keptDepth);
    table.delete(lease);
    return fileCount;
  }

  /**
   * Builds each path when it is needed. A new path shares the tree's names, but V8 copies them once it is read, and
   * a copy of all of a lease's keys may not fit into the heap.
   */
  #sortedFiles(id: string): readonly LeasedFile[] {
    return Array.from(this.#tree().leases.filesOf(id), (node) => new LazyFile(node)).toSorted((a, b) =>
      a.node.parent === b.node.parent ? compareText(a.node.name, b.node.name) : compareText(a.path, b.path),
    );
  }
}

class LazyFile implements LeasedFile {
  readonly node: LeasedFile["node"];
  readonly #shortPath: string | null;

  constructor(node: LeasedFile["node"]) {
    const path = pathOf(node);
    this.node = node;
    this.#shortPath = path.length <= KEPT_PATH_UNITS ? path : null;
  }

  get path(): string {
    return this.#shortPath ?? pathOf(this.node);
  }
}

/** Sorts by flat key, as etcd does. Siblings whose names are not escaped or hidden need no keys for that. */
function inKeyOrder(files: ReadonlySet<StoreNode>): StoreNode[] {
  const nodes = [...files];
  const arePlain = nodes.every(({ parent, name }) => parent === nodes[0]!.parent && !/^[~_]/.test(name));
  return arePlain ? sortByText(nodes, ({ name }) => name) : sortByComputedText(nodes, keyOrderOf);
}

/** Hidden files have no flat key, and come last. */
function keyOrderOf(file: StoreNode): string {
  const path = pathOf(file);
  const key = keyOfStorePath(path);
  return key === null ? `1${path}` : `0${key}`;
}
