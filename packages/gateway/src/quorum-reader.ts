// Linearizable reads (`quorum=true`).
//
// For a single key, a transaction confirms the mirror's copy. A directory is listed from the mirror once that has
// reached etcd's current revision. Either response carries an index no lower than etcd's at the time of the read,
// because a client that has seen a higher index would conclude that the server was restored from a backup.

import { setTimeout as delay } from "node:timers/promises";
import { ErrorCode, EtcdError, Store, StoreEvent, type Listing } from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import type { Request } from "@kv/server";
import { CALL_TIMEOUT_MS, type EtcdClient } from "./etcd/client.ts";
import { RpcError } from "./etcd/errors.ts";
import type { Compare } from "./etcd/messages.ts";
import { put } from "./etcd/txn.ts";
import { NAMESPACES, type Layout } from "./layout.ts";
import { loadAt } from "./cache/load.ts";
import type { Mirror } from "./cache/mirror.ts";
import type { Planner } from "./write/txn-planner.ts";
import { raftError, type RevisionWaiter } from "./cache/revision-waiter.ts";

/** Reading a subtree up to this size from etcd is cheaper than waiting for the mirror. */
const SMALL_SUBTREE_BYTES = 32 * 1024;

/** What a node costs in addition to its name and value. */
const NODE_OVERHEAD_BYTES = 64;

/** How long the watch gets to deliver a revision before the gateway writes a barrier. Also limits the barrier rate. */
const BARRIER_DELAY_MS = 25;

/** How often a read barrier checks whether the watch has reopened. */
const WATCH_POLL_MS = 200;

export interface QuorumReaderDeps {
  readonly client: Pick<EtcdClient, "endpoint" | "range" | "txn">;
  readonly layout: Layout;
  readonly mirror: Mirror;
  readonly planner: Planner;
  readonly revisions: RevisionWaiter;
  /** Whether the mirror follows the cluster that `client` is connected to. */
  readonly isFollowing: () => boolean;
  readonly now: () => bigint;
}

/** Answers GET with `quorum=true`. */
export class QuorumReader {
  readonly #deps: QuorumReaderDeps;
  /** Shared by concurrent reads. */
  #barrier: Promise<void> | null = null;

  constructor(deps: QuorumReaderDeps) {
    this.#deps = deps;
  }

  /** @throws {EtcdError | RpcError} */
  async read(request: Request): Promise<StoreEvent | Listing> {
    const { mirror, planner, revisions } = this.#deps;
    const path = cleanPath(request.path);
    const deadlineMs = performance.now() + CALL_TIMEOUT_MS;
    do {
      const { revision } = revisions;
      if (isDirectory(mirror.store, path)) {
        const directory = await this.#readDirectory(path, request, deadlineMs);
        if (directory !== null) return directory;
      } else {
        const found = mirrored(mirror.store, request);
        if (found instanceof EtcdError) {
          const index = await this.#indexIfComparesHold(planner.comparesFor(found, path));
          if (index !== null) throw new EtcdError(found.errorCode, found.etcdCause, index);
        } else {
          const index = await this.#indexIfComparesHold(planner.unchanged(path));
          if (index !== null) return at(index, found);
        }
      }
      await revisions.after(revision);
    } while (performance.now() < deadlineMs);
    throw this.#timeout();
  }

  /**
   * Waits for the mirror to reach etcd's current revision. After a failover, etcd responds before the watch has
   * reopened, so this also waits for the watch.
   *
   * @throws {EtcdError | RpcError}
   */
  async barrier(): Promise<void> {
    const { client, layout, mirror, revisions, isFollowing } = this.#deps;
    const deadlineMs = performance.now() + CALL_TIMEOUT_MS;
    do {
      const seen = revisions.revision;
      const { header } = await client.range({ key: layout.offset, end: null, countOnly: true });
      await this.#catchUp(header.revision, deadlineMs);
      if (header.revision < seen || mirror.controlKeys.servesV2)
        throw raftError("etcdserver: the gateway is reloading or no longer serves the keys");
      if (isFollowing()) {
        if (revisions.revision >= header.revision) return;
        throw raftError("etcdserver: etcd rejected the gateway's read barrier; use stale=true");
      }
      await delay(WATCH_POLL_MS);
    } while (performance.now() < deadlineMs);
    throw raftError("etcdserver: request timed out waiting for the etcd watch");
  }

  /** Returns etcd's current index if the compares hold, and null otherwise. */
  async #indexIfComparesHold(compares: readonly Compare[]): Promise<number | null> {
    const { client, mirror } = this.#deps;
    const { succeeded, header } = await client.txn({ compares, changes: [] });
    return succeeded ? header.revision + mirror.offset : null;
  }

  /** Returns null if etcd no longer has the directory. */
  async #readDirectory(
    path: string,
    request: Request,
    deadlineMs: number,
  ): Promise<StoreEvent | Listing | null> {
    const { client, layout, mirror, revisions, isFollowing, now } = this.#deps;
    const seen = revisions.revision;
    const { header } = await client.range({ key: layout.offset, end: null, countOnly: true });
    // If etcd's revision is below the mirror's, etcd was restored and the watcher has not noticed yet.
    const isUsable = (): boolean => header.revision >= seen && isFollowing();
    if (isUsable() && revisions.revision < header.revision && isLarge(mirror.store, path))
      await this.#catchUp(header.revision, deadlineMs);
    if (isUsable() && revisions.revision >= header.revision) return mirror.store.read(request.path, request);
    if (isDirectory(mirror.store, path)) mirror.store.countRead(path);
    const ranges = [layout.directoriesFrom(path), layout.changesBelow(path), layout.filesBelow(path)];
    const snapshot = await loadAt(client, layout, ranges, header.revision);
    const store = new Store({ namespaces: NAMESPACES, now });
    store.adopt(snapshot.image);
    const found = mirrored(store, request);
    if (!(found instanceof EtcdError)) return found;
    if (found.errorCode !== ErrorCode.KeyNotFound) throw found;
    return null;
  }

  /**
   * Waits for the mirror to reach `revision`. Returns early if etcd rejects the barrier because it is out of
   * space or the gateway's user is read-only. Reads still work in both cases.
   */
  async #catchUp(revision: number, deadlineMs: number): Promise<void> {
    try {
      while (this.#deps.revisions.revision < revision) {
        if (performance.now() >= deadlineMs) throw this.#timeout();
        await (this.#barrier ??= this.#passBarrier(revision, deadlineMs).finally(
          () => (this.#barrier = null),
        ));
      }
    } catch (error) {
      if (!(error instanceof RpcError && (error.isNoSpace || error.isAuthError))) throw error;
    }
  }

  /**
   * Moves the mirror to `revision` or beyond. If that revision changed only keys outside the gateway's range, the
   * watch never reports it, so this writes a key inside the range and waits for its event. A watch progress request
   * would avoid the write, but etcd 3.4.23 may send the reply ahead of pending events.
   */
  async #passBarrier(revision: number, deadlineMs: number): Promise<void> {
    const { client, layout, revisions } = this.#deps;
    await delay(BARRIER_DELAY_MS);
    if (revisions.revision >= revision) return;
    await client.txn({ compares: [], changes: [put(layout.barrier, new Uint8Array())] });
    while (revisions.revision < revision && performance.now() < deadlineMs)
      await revisions.after(revisions.revision);
  }

  #timeout(): EtcdError {
    const etcd = this.#deps.client.endpoint ?? "etcd";
    return raftError(`etcdserver: request timed out: ${etcd} is far ahead of this gateway`);
  }
}

function isDirectory(store: Store, path: string): boolean {
  return (store.peekNode(path)?.children ?? null) !== null;
}

function isLarge(store: Store, path: string): boolean {
  const nodes = [store.peekNode(path)];
  let bytes = 0;
  for (const node of nodes)
    for (const [name, child] of node?.children?.entries() ?? []) {
      bytes += NODE_OVERHEAD_BYTES + name.length + child.value.length;
      if (bytes > SMALL_SUBTREE_BYTES) return true;
      nodes.push(child);
    }
  return false;
}

/** Returns the same result with a later index. */
function at(index: number, found: StoreEvent | Listing): StoreEvent | Listing {
  if (!(found instanceof StoreEvent)) return found; // only directories produce listings
  const { action, node, prevNode, refresh } = found;
  return new StoreEvent(action, node, prevNode, index, { refresh });
}

function mirrored(store: Store, request: Request): StoreEvent | Listing | EtcdError {
  try {
    return store.read(request.path, request);
  } catch (error) {
    if (error instanceof EtcdError) return error;
    throw error;
  }
}
