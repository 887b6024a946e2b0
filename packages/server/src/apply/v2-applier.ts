// Applies v2 requests to the store, as etcd 2.3 does. Hot path.

import { ErrorCode, EtcdError, type Listing, type Store, type StoreEvent } from "@kv/store";
import { cleanPath, RAW_VALUES_LEVEL, type StoredValue } from "@kv/store/internal";
import { ETCD_35, type Cluster } from "../cluster/cluster.ts";
import { resultOf } from "../api/server-api.ts";
import type { Applied, Proposal } from "../entries/kinds.ts";
import type { TxnApplier } from "./txn-applier.ts";
import { binaryValOf } from "../entries/v2/request-codec.ts";
import { HASH_PATH, putKindOf, type Request, VERSION_PATH } from "../entries/v2/request.ts";
import { IndexTimes } from "../stats/index-times.ts";
import type { Waiter } from "../propose/wait.ts";

export interface V2ApplierDeps {
  readonly store: Store;
  readonly cluster: Cluster;
  /** Called for an entry that asks every member to hash its state. It must not change the store. */
  readonly onHashRequest?: () => void;
  /**
   * Decides whether a directory update takes effect, for callers that replay a known WAL. Default: it does.
   */
  readonly mayUpdateDirectory?: () => boolean;
}

/** The part of the state machine that exists at feature level 0. */
export class V2Applier {
  readonly indexTimes: IndexTimes = new IndexTimes();
  readonly #deps: V2ApplierDeps;
  readonly #txns: Pick<TxnApplier, "tick">;

  constructor(deps: V2ApplierDeps, txns: Pick<TxnApplier, "tick">) {
    this.#deps = deps;
    this.#txns = txns;
  }

  /** Applies a request and settles its waiter. A store error rejects the waiter and is returned instead of being thrown. */
  apply(request: Request, waiter: Waiter<Proposal, Applied> | null): StoreEvent | Listing | EtcdError | null {
    let done: StoreEvent | Listing | null = null;
    try {
      // Every member counts a quorum read, but only the one with a waiter executes it.
      if (waiter === null && request.method === "QGET") this.#deps.store.countRead(request.path);
      else done = this.#dispatch(request);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      waiter?.reject(error);
      return error;
    }
    if (done !== null) waiter?.resolve(resultOf(done));
    // The request had no effect. This is etcd's error text for that case.
    else waiter?.reject(new EtcdError(ErrorCode.RaftInternal, "received response with no Event/Watcher!", 0));
    return done;
  }

  #dispatch(request: Request): StoreEvent | Listing | null {
    const { store } = this.#deps;
    switch (request.method) {
      case "PUT":
        return this.#put(request);
      case "POST":
        return store.create(request.path, {
          dir: request.dir,
          value: this.#valueOf(request),
          unique: true,
          expiration: expirationOf(request),
        });
      case "DELETE":
        return request.prevIndex !== 0 || request.prevValue !== ""
          ? store.compareAndDelete(request.path, {
              prevValue: request.prevValue,
              prevIndex: request.prevIndex,
            })
          : store.delete(request.path, { dir: request.dir, recursive: request.recursive });
      case "QGET":
        return store.read(request.path, { recursive: request.recursive, sorted: request.sorted });
      case "SYNC":
        if (request.path === HASH_PATH) this.#deps.onHashRequest?.();
        store.deleteExpired(request.time);
        if (request.leaseTickMs !== undefined) this.#txns.tick(request.leaseTickMs);
        if (request.time !== 0n) this.indexTimes.record(store.index, Number(request.time / 1_000_000n));
        // Rounding up keeps a change from counting as made before its time.
        if (request.time > 0n) {
          const timeMs = Number((request.time + 999_999n) / 1_000_000n);
          store.changes.addTimestamp(store.index, timeMs);
          store.sessions.advanceClock(timeMs);
        }
        return null;
      case "GET":
      case "HEAD":
        break; // never proposed, and without effect if they were
    }
    return null;
  }

  /** Converting 10 MiB from text to the store's raw form would block the event loop for over 100 ms. */
  #valueOf(request: Request): StoredValue {
    return (this.#deps.store.featureLevel >= RAW_VALUES_LEVEL ? binaryValOf(request) : null) ?? request.val;
  }

  #put(request: Request): StoreEvent | null {
    const { store, cluster } = this.#deps;
    const { path, prevValue, prevIndex, dir } = request;
    const value = this.#valueOf(request);
    const expiration = expirationOf(request);
    const refresh = request.refresh === true;
    const kind = putKindOf(request);
    if (kind === "create") return store.create(path, { dir, value, unique: false, expiration });
    if (kind === "compareAndSwap") {
      return store.compareAndSwap(path, { prevValue, prevIndex, value, expiration, refresh });
    }
    if (kind === "update") {
      if (value === "" && this.#rejectsDirectoryUpdate(path))
        throw new EtcdError(ErrorCode.NotAFile, path, store.index);
      return store.update(path, { value, expiration, refresh });
    }
    if (path.includes("/0/") && !cluster.beforePut(path, request.val)) return null;
    return store.set(path, { dir, value, expiration, refresh });
  }

  /**
   * Whether to reject a directory update. etcd 3.5 rejects these but keeps the entry in its WAL. Applying it
   * here could set a TTL that expires a directory that etcd kept.
   */
  #rejectsDirectoryUpdate(path: string): boolean {
    const { store, mayUpdateDirectory } = this.#deps;
    const isEtcd35 = store.peek(VERSION_PATH) === ETCD_35;
    if (!isEtcd35 && mayUpdateDirectory === undefined) return false;
    const isDirectory = (store.peekNode(cleanPath(path))?.children ?? null) !== null;
    return isDirectory && (isEtcd35 || mayUpdateDirectory?.() === false);
  }
}

function expirationOf(request: Request): bigint | null {
  return request.expiration === 0n ? null : request.expiration;
}
