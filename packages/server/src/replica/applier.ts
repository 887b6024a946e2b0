// Committed entries become changes of the store and of the membership, and answers for those who
// wait. Everything here is a function of the entries alone: no clock, no randomness, or the
// replicas would differ.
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
import type { Membership } from "../cluster/membership.ts";
import type { IdGenerator } from "../requests/id-generator.ts";
import { decodeMemberContext, learnerStepOf } from "../cluster/member.ts";
import { decodeRequest, peekRequestId } from "../requests/request-codec.ts";
import type { Request } from "../requests/request.ts";
import { MemberError, resultOf, type Member, type Result } from "../server-api.ts";
import type { Wait, Waiter } from "../requests/wait.ts";

/** What the network must follow, and who must stop. */
export interface MembershipObserver {
  memberAdded(member: Member): void;
  memberUpdated(member: Member): void;
  /** `member` as it was known last; null if it never was. */
  memberRemoved(id: NodeId, member: Member | null): void;
}

/** An applied configuration change as its proposer learns of it. */
export type ConfChangeOutcome = MemberError | null;

export interface ApplierDeps {
  readonly store: Store;
  readonly cluster: Cluster;
  readonly ids: IdGenerator;
  readonly requests: Pick<Wait<Request, Result>, "take">;
  readonly membership: Pick<Membership, "settle">;
  readonly members: MembershipObserver;
  /** Called once per process for an entry that is no v2 request; it changes nothing. */
  readonly onForeignEntry: (index: number) => void;
  /** For who reads a log and knows how it goes on: asked before a directory is updated. Default: it may be. */
  readonly mayUpdateDirectory?: () => boolean;
}

/** Applies entries in order. `index` and `term` are those of the last one. */
export class Applier {
  index: number;
  term: number;
  readonly #deps: ApplierDeps;
  readonly #idHalves = new Uint32Array(2);

  constructor(deps: ApplierDeps, applied: { readonly index: number; readonly term: number }) {
    this.#deps = deps;
    this.index = applied.index;
    this.term = applied.term;
  }

  /** Normal entries. @throws what makes going on impossible; refused requests go to those who wait. */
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
   * A configuration change at its place in the log. A change that is not allowed is neutralised: the
   * same one with node id 0, on every member alike.
   */
  applyConfChange(change: ConfChange): ConfChange {
    const outcome = this.#changeMembership(change);
    this.#deps.membership.settle(change.id, outcome);
    return outcome === null || this.#isForcedAgain(change) ? change : { ...change, nodeId: NONE };
  }

  /**
   * The removal of the last member ends the cluster, but raft keeps its voter. --force-new-cluster, whose changes have no
   * request id, removes that one for the sake of raft alone.
   */
  #isForcedAgain({ id, type, nodeId }: ConfChange): boolean {
    return id === NONE && type === ConfChangeType.RemoveNode && this.#deps.cluster.isRemoved(nodeId);
  }

  /** Starts over from a snapshot that has been loaded into the store. */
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
    // The one who waits holds the request already: its bytes decode to the same (request-codec.test.ts).
    const request = waiter?.value ?? requestIn(data);
    if (request === null) {
      this.#deps.onForeignEntry(index);
      return;
    }
    this.#carryOut(request, waiter);
    // Reads that share the entry: they change nothing but this member's counters.
    if (waiter !== null && waiter.joined !== null)
      for (const reader of waiter.joined) this.#carryOut(reader.value, reader);
  }

  #carryOut(request: Request, waiter: Waiter<Request, Result> | null): void {
    let done: StoreEvent | Listing | null = null;
    try {
      // A read is no work for those who do not wait for it, but all members count it.
      if (waiter === null && request.method === "QGET") this.#deps.store.countRead(request.path);
      else done = this.#dispatch(request);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      waiter?.reject(error);
      return;
    }
    if (done !== null) waiter?.resolve(resultOf(done));
    // Nothing has happened, and etcd's clients learn that in these words.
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
        store.deleteExpired(request.time);
        return null;
      case "GET":
      case "HEAD":
        break; // never proposed; nothing would change if someone did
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
      if (value === "" && this.#isRefusedDirectory(path))
        throw new EtcdError(ErrorCode.NotAFile, path, store.index);
      return store.update(path, { value, expiration, refresh });
    }
    if (path.includes("/0/") && !cluster.beforePut(path, value)) return null;
    return store.set(path, { dir, value, expiration, refresh });
  }

  /** etcd 3.5 updates no directory, and the entry stays in its log: carried out here, a TTL would end one that it has kept. */
  #isRefusedDirectory(path: string): boolean {
    const { store, mayUpdateDirectory } = this.#deps;
    const isEtcd35 = store.peek(VERSION_PATH) === ETCD_35;
    if (!isEtcd35 && mayUpdateDirectory === undefined) return false;
    const isDirectory = (store.look(cleanPath(path))?.children ?? null) !== null;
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
      // What stands under /0 is not what a member leaves there; the store refuses it everywhere alike.
      return new MemberError("E_BAD_CONTEXT", `etcdserver: configuration change refused: ${error.message}`);
    }
  }

  #addMember(change: ConfChange): ConfChangeOutcome {
    const { cluster, members } = this.#deps;
    const member = contextOf(change);
    const learnerStep = change.context === null ? null : learnerStepOf(change.context);
    if (learnerStep === "promotion") {
      cluster.checkPromote(member.id, change.id === "0");
      cluster.promote(member.id);
      return null;
    }
    const isLearner = learnerStep === "addition";
    cluster.checkAdd(member, isLearner);
    cluster.add(member, isLearner);
    members.memberAdded(member);
    return null;
  }

  #removeMember(id: NodeId): void {
    const { cluster, members } = this.#deps;
    const member = cluster.member(id);
    cluster.checkRemove(id);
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

/** The request in an entry; null when there is none, whatever the bytes are. */
function requestIn(data: Uint8Array): Request | null {
  try {
    return decodeRequest(data);
  } catch (error) {
    if (error instanceof RaftError && error.code === "E_CODEC") return null;
    throw error;
  }
}

function contextOf(change: ConfChange): Member {
  const member = change.context === null ? null : decodeMemberContext(change.context);
  // A change that came through the log is refused by every member alike, never a reason to crash.
  if (member === null || member.id !== change.nodeId) {
    throw new MemberError("E_BAD_CONTEXT", "etcdserver: configuration change does not describe its member");
  }
  return member;
}
