// Applies committed entries to the store and the membership, and completes the requests that wait for them.
// The result must depend only on the entries, never on a clock or randomness, or the replicas would diverge.
//
// Hot path: one call per committed entry.

import { ConfChangeType, EntryType, NONE, type ConfChange, type Entry, type NodeId } from "@kv/raft";
import { assert } from "@kv/shared/assert";
import { EtcdError } from "@kv/store";
import { isVerbatim } from "../entries/v3/v3-request.ts";
import type { ConfChangeProposer, ConfChangeOutcome } from "../propose/conf-change-proposer.ts";
import { ClusterDataError } from "../errors/fatal-errors.ts";
import type { IdGenerator } from "../propose/id-generator.ts";
import { decodeMemberContext, isPromotion, learnerIn } from "../cluster/member.ts";
import { peekRequestId } from "../entries/v2/request-codec.ts";
import { MemberError, type Member } from "../api/server-api.ts";
import { decodeEntry, isV2Request, type Applied, type Proposal } from "../entries/kinds.ts";
import type { Verdict } from "../entries/once/once-tag.ts";
import type { Outcome } from "../entries/once/outcome.ts";
import { SessionApplier, skippedError, txnOutcomeOf, v2OutcomeOf, v3OutcomeOf } from "./session-applier.ts";
import { TxnApplier } from "./txn-applier.ts";
import type { Wait, Waiter } from "../propose/wait.ts";
import { V2Applier, type V2ApplierDeps } from "./v2-applier.ts";

/** Receives applied membership changes, in order to update the transport or stop a removed member. */
export interface MembershipObserver {
  memberAdded(member: Member): void;
  memberUpdated(member: Member): void;
  /** `member` is its last known record, or null if there was none. */
  memberRemoved(id: NodeId, member: Member | null): void;
}

export interface ApplierDeps extends V2ApplierDeps {
  readonly ids: IdGenerator;
  readonly requests: Pick<Wait<Proposal, Applied>, "take">;
  readonly membership: Pick<ConfChangeProposer, "settle">;
  readonly members: MembershipObserver;
  /** Returns monotonic milliseconds, which affect no replicated state. */
  readonly now: () => number;
  /** Called for an entry that is not a v2 request. Such an entry is skipped at feature level 0 and fatal above. */
  readonly onForeignEntry: (index: number) => void;
}

/** Applies entries in order. `index` and `term` are those of the last applied entry. */
export class Applier {
  index: number;
  term: number;
  readonly txns: TxnApplier;
  readonly #deps: ApplierDeps;
  readonly #v2: V2Applier;
  readonly #sessions: SessionApplier;
  readonly #idHalves = new Uint32Array(2);

  constructor(deps: ApplierDeps, applied: { readonly index: number; readonly term: number }) {
    this.#deps = deps;
    this.txns = new TxnApplier(deps.store);
    this.#v2 = new V2Applier(deps, this.txns);
    this.#sessions = new SessionApplier(deps.store, deps.now);
    this.index = applied.index;
    this.term = applied.term;
  }

  /** When the store reached each index, according to the applied SYNC entries. */
  get indexTimes(): V2Applier["indexTimes"] {
    return this.#v2.indexTimes;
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
    this.#sessions.restored();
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
    // Skip decoding if the waiter holds a request whose bytes decode to the same value, as those of v2 do
    // (request-codec.test.ts). Otherwise the proposer decodes its own entry, so that it applies exactly what its
    // peers apply.
    const own = waiter?.value;
    const isKnown = own !== undefined && (isV2Request(own) || (own.method === "V3" && isVerbatim(own)));
    const request = isKnown ? own : decodeEntry(data);
    if (request === null) {
      if (this.#deps.cluster.featureLevel > 0) {
        const message = "cannot apply an entry with an unknown method";
        throw new ClusterDataError(message, { code: "unknown-entry", raftIndex: index });
      }
      this.#deps.onForeignEntry(index);
      return;
    }
    if (request.once === undefined) this.#execute(request, waiter);
    else {
      // The waiter's handler continues only after this call, so it sees the verdict.
      let verdict: Verdict | null = this.#sessions.check(request.once);
      if (verdict === null) verdict = this.#sessions.record(request.once, this.#execute(request, waiter));
      else waiter?.reject(skippedError());
      if (verdict !== null && own?.once?.listener) own.once.listener.verdict = verdict;
    }
    // Reads that share this entry. They change only the local stats.
    if (waiter !== null && waiter.joined !== null)
      for (const reader of waiter.joined) this.#execute(reader.value, reader);
  }

  /** Returns the outcome of a tagged request, if it has one. */
  #execute(request: Proposal, waiter: Waiter<Proposal, Applied> | null): Outcome | null {
    const { once } = request;
    switch (request.method) {
      case "PUT":
      case "POST":
      case "DELETE":
      case "QGET":
      case "SYNC":
      case "GET":
      case "HEAD": {
        const result = this.#v2.apply(request, waiter);
        return once === undefined ? null : v2OutcomeOf(result);
      }
      case "TXN": {
        const reads = once?.reads ?? (waiter?.value.method === "TXN" ? waiter.value.reads : null);
        const outcome = this.txns.apply(request, reads);
        waiter?.resolve(outcome);
        return once === undefined ? null : txnOutcomeOf(once, request, outcome);
      }
      case "V3": {
        const outcome = this.txns.applyV3(request, waiter !== null || once !== undefined);
        waiter?.resolve(outcome);
        return once === undefined ? null : v3OutcomeOf(outcome);
      }
    }
    return request satisfies never; // fails to compile if a kind has no case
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

function contextOf(change: ConfChange): Member {
  const member = change.context === null ? null : decodeMemberContext(change.context);
  // A committed change must never crash a member, so every member rejects it instead.
  if (member === null || member.id !== change.nodeId) {
    throw new MemberError("E_BAD_CONTEXT", "etcdserver: configuration change does not describe its member");
  }
  return member;
}
