// Applies committed entries to the store and the membership, and completes the requests that wait for them.
// The result must depend only on the entries, never on a clock or randomness, or the replicas would diverge.
//
// Hot path: one call per committed entry.

import {
  ConfChangeType,
  EntryType,
  NONE,
  RaftError,
  type ConfChange,
  type Entry,
  type NodeId,
} from "@kv/raft";
import { cleanPath, ErrorCode, EtcdError, type Listing, type Store, type StoreEvent } from "@kv/store";
import { assert } from "../assert.ts";
import { ETCD_35, VERSION_PATH, type Cluster } from "../cluster/cluster.ts";
import type { ConfChangeProposer } from "../propose/conf-change-proposer.ts";
import { ClusterDataError } from "../errors.ts";
import type { IdGenerator } from "../propose/id-generator.ts";
import { decodeMemberContext, isPromotion, learnerIn } from "../cluster/member.ts";
import { decodeRequest, peekRequestId } from "../entries/v2/request-codec.ts";
import { MemberError, resultOf, type Member } from "../server-api.ts";
import type { Applied, Proposal } from "../propose/proposals.ts";
import { TxnApplier } from "./txn-applier.ts";
import { decodeTxnRequest } from "../entries/txn/txn-codec.ts";
import { HASH_PATH, type Request } from "../entries/v2/request.ts";
import type { Wait, Waiter } from "../propose/wait.ts";

/** Receives applied membership changes, in order to update the transport or stop a removed member. */
export interface MembershipObserver {
  memberAdded(member: Member): void;
  memberUpdated(member: Member): void;
  /** `member` is its last known record, or null if there was none. */
  memberRemoved(id: NodeId, member: Member | null): void;
}

/** The result of an applied conf change: the reason for its rejection, or null on success. */
export type ConfChangeOutcome = MemberError | null;

export interface ApplierDeps {
  readonly store: Store;
  readonly cluster: Cluster;
  readonly ids: IdGenerator;
  readonly requests: Pick<Wait<Proposal, Applied>, "take">;
  readonly membership: Pick<ConfChangeProposer, "settle">;
  readonly members: MembershipObserver;
  /** Called for an entry that is not a v2 request. Such an entry is skipped at feature level 0 and fatal above. */
  readonly onForeignEntry: (index: number) => void;
  /** Called for an entry that asks every member to hash its state. It must not change the store. */
  readonly onHashRequest?: () => void;
  /**
   * Decides whether a directory update takes effect, for callers that replay a known WAL. Default: it does.
   */
  readonly mayUpdateDirectory?: () => boolean;
}

/** Applies entries in order. `index` and `term` are those of the last applied entry. */
export class Applier {
  index: number;
  term: number;
  readonly txns: TxnApplier;
  readonly #deps: ApplierDeps;
  readonly #idHalves = new Uint32Array(2);

  constructor(deps: ApplierDeps, applied: { readonly index: number; readonly term: number }) {
    this.#deps = deps;
    this.txns = new TxnApplier(deps.store);
    this.index = applied.index;
    this.term = applied.term;
  }

  /** Applies normal entries. A store error rejects the request's waiter; anything that is thrown is fatal. */
  apply(entries: readonly Entry[]): void {
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i];
      if (entry !== undefined) this.#advance(entry);
      if (entry?.type === EntryType.Normal && entry.data !== null && entry.data.length > 0) {
        this.#applyRequest(entry.index, entry.data);
      }
    }
  }

  /**
   * Applies a conf change. An invalid one is returned with node ID 0, which makes it a no-op on every member.
   */
  applyConfChange(change: ConfChange): ConfChange {
    const outcome = this.#changeMembership(change);
    this.#deps.membership.settle(change.id, outcome);
    return outcome === null || this.#isForcedAgain(change) ? change : { ...change, nodeId: NONE };
  }

  /**
   * Whether --force-new-cluster (request ID 0) is removing an already removed member. Raft keeps its last
   * voter even after that member's removal, so the change must still reach raft.
   */
  #isForcedAgain({ id, type, nodeId }: ConfChange): boolean {
    return id === NONE && type === ConfChangeType.RemoveNode && this.#deps.cluster.isRemoved(nodeId);
  }

  /** Continues from a snapshot that has been loaded into the store. */
  restored(applied: { readonly index: number; readonly term: number }): void {
    this.index = applied.index;
    this.term = applied.term;
  }

  #advance(entry: Entry): void {
    assert(entry.index === this.index + 1, "entries are applied in order and without gaps");
    this.index = entry.index;
    this.term = entry.term;
  }

  #applyRequest(index: number, data: Uint8Array): void {
    const halves = this.#idHalves;
    const suffix = peekRequestId(data, halves)
      ? this.#deps.ids.ownSuffix(halves[0] ?? 0, halves[1] ?? 0)
      : -1;
    const waiter = suffix < 0 ? null : this.#deps.requests.take(suffix);
    // Skip decoding if the waiter holds the request: the bytes decode to the same value
    // (request-codec.test.ts). A TXN entry is always decoded, so it need not have this property.
    const own = waiter?.value;
    const request = own === undefined || own.method === "TXN" ? requestIn(data) : own;
    if (request === null) {
      if (this.#deps.cluster.featureLevel > 0) {
        const message = "cannot apply an entry with an unknown method";
        throw new ClusterDataError(message, { code: "unknown-entry", raftIndex: index });
      }
      this.#deps.onForeignEntry(index);
      return;
    }
    this.#execute(request, waiter);
    // Reads that share this entry. They change only the local stats.
    if (waiter !== null && waiter.joined !== null)
      for (const reader of waiter.joined) this.#execute(reader.value, reader);
  }

  #execute(request: Proposal, waiter: Waiter<Proposal, Applied> | null): void {
    if (request.method === "TXN") {
      const outcome = this.txns.apply(request, waiter?.value.method === "TXN" ? waiter.value.reads : []);
      waiter?.resolve(outcome);
      return;
    }
    let done: StoreEvent | Listing | null = null;
    try {
      // Every member counts a quorum read, but only the one with a waiter executes it.
      if (waiter === null && request.method === "QGET") this.#deps.store.countRead(request.path);
      else done = this.#dispatch(request);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      waiter?.reject(error);
      return;
    }
    if (done !== null) waiter?.resolve(resultOf(done));
    // The request had no effect. This is etcd's error text for that case.
    else waiter?.reject(new EtcdError(ErrorCode.RaftInternal, "received response with no Event/Watcher!", 0));
  }

  #dispatch(request: Request): StoreEvent | Listing | null {
    const { store } = this.#deps;
    switch (request.method) {
      case "PUT":
        return this.#put(request);
      case "POST":
        return store.create(request.path, {
          dir: request.dir,
          value: request.val,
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
        if (request.leaseTickMs !== undefined) this.txns.tick(request.leaseTickMs);
        return null;
      case "GET":
      case "HEAD":
        break; // never proposed, and without effect if they were
    }
    return null;
  }

  #put(request: Request): StoreEvent | null {
    const { store, cluster } = this.#deps;
    const { path, prevExist, prevValue, prevIndex, val: value, dir } = request;
    const expiration = expirationOf(request);
    const refresh = request.refresh === true;
    if (prevExist === false) return store.create(path, { dir, value, unique: false, expiration });
    if (prevIndex !== 0 || prevValue !== "") {
      return store.compareAndSwap(path, { prevValue, prevIndex, value, expiration, refresh });
    }
    if (prevExist === true) {
      if (value === "" && this.#rejectsDirectoryUpdate(path))
        throw new EtcdError(ErrorCode.NotAFile, path, store.index);
      return store.update(path, { value, expiration, refresh });
    }
    if (path.includes("/0/") && !cluster.beforePut(path, value)) return null;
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

  #changeMembership(change: ConfChange): ConfChangeOutcome {
    try {
      switch (change.type) {
        case ConfChangeType.AddNode:
        case ConfChangeType.AddLearner:
          return this.#addMember(change);
        case ConfChangeType.UpdateNode:
          return this.#updateMember(change);
        case ConfChangeType.RemoveNode:
          this.#removeMember(change.nodeId);
      }
      return null;
    } catch (error) {
      if (error instanceof MemberError) return error;
      if (!(error instanceof EtcdError)) throw error;
      // The keys under /0 are malformed. The store rejects the change on every member in the same way.
      return new MemberError("E_BAD_CONTEXT", `etcdserver: configuration change refused: ${error.message}`);
    }
  }

  #addMember(change: ConfChange): ConfChangeOutcome {
    const { cluster, members } = this.#deps;
    const member = contextOf(change);
    const context = Buffer.from(change.context ?? []).toString();
    if (isPromotion(context)) {
      cluster.checkPromote(member.id, change.id === "0");
      cluster.promote(member.id);
      return null;
    }
    const learner = learnerIn(context);
    cluster.checkAdd(member, learner);
    cluster.add(member, learner);
    members.memberAdded(member);
    return null;
  }

  #removeMember(id: NodeId): void {
    const { cluster, members } = this.#deps;
    const member = cluster.member(id);
    cluster.checkExists(id);
    cluster.remove(id);
    members.memberRemoved(id, member);
  }

  #updateMember(change: ConfChange): ConfChangeOutcome {
    const member = contextOf(change);
    this.#deps.cluster.checkUpdate(member);
    this.#deps.cluster.updatePeerUrls(member.id, member.peerUrls);
    this.#deps.members.memberUpdated(member);
    return null;
  }
}

function expirationOf(request: Request): bigint | null {
  return request.expiration === 0n ? null : request.expiration;
}

/** Decodes an entry's request. Returns null if the bytes are neither a v2 request nor a TXN. */
function requestIn(data: Uint8Array): Proposal | null {
  try {
    return decodeTxnRequest(data) ?? decodeRequest(data);
  } catch (error) {
    if (error instanceof RaftError && error.code === "E_CODEC") return null;
    throw error;
  }
}

function contextOf(change: ConfChange): Member {
  const member = change.context === null ? null : decodeMemberContext(change.context);
  // A committed change must never crash a member, so every member rejects it instead.
  if (member === null || member.id !== change.nodeId) {
    throw new MemberError("E_BAD_CONTEXT", "etcdserver: configuration change does not describe its member");
  }
  return member;
}
