// What each kind of raft entry must define. kinds.ts lists the kinds.

import type { Store, TxnCheck } from "@kv/store";
import type { FeatureLevel } from "../config/feature-level.ts";
import type { Branch } from "./changes.ts";
import type { TxnOutcome, TxnRequest } from "./txn/txn-request.ts";
import type { Request, RequestMethod } from "./v2/request.ts";
import type { Result } from "./v2/result.ts";
import type { V3Outcome, V3Request } from "./v3/v3-request.ts";

/** A request that goes through the raft log. */
export type Proposal = Request | TxnRequest | V3Request;

interface Results extends Record<RequestMethod, Result> {
  TXN: TxnOutcome;
  V3: V3Outcome;
}

/** The result of an applied proposal. */
export type Applied<P extends Proposal = Proposal> = Results[P["method"]];

/** An entry to propose in place of a request, so that its client sees no difference. */
export interface GuardedWrite<P extends Proposal = Proposal> {
  readonly entry: P;
  /**
   * Returns the request's result, or null if a guard has failed and the request must be admitted again.
   *
   * @throws {EtcdError} if a v2 request has failed.
   */
  finish(outcome: Applied<P>): Applied | null;
}

/** The content of a TXN entry, without values. */
export interface TxnSummary {
  /** The number of conditions. */
  readonly checkCount: number;
  /** The writes and lease operations. `target` is a store path or a lease ID. */
  readonly operations: readonly { readonly op: string; readonly target: string }[];
}

/** The content of a request, without values: either a list of operations or one store path. */
export type RequestSummary = { readonly method: string } & (
  | TxnSummary
  | { readonly path: string; readonly valueBytes: number; readonly expiration: string | null }
);

/** One kind of entry. `R` is its decoded form. */
export interface EntryKind<R> {
  /** The lowest feature level at which every member can apply it. */
  readonly level: FeatureLevel;
  /** Recognizes an entry without decoding it. Kinds of a higher level are tried first. */
  matches(data: Uint8Array): boolean;
  /** The result must start with the request ID as field 1. */
  encode(request: R): Uint8Array;
  /**
   * Returns null if the entry holds no such request.
   *
   * @throws {RaftError} `E_CODEC` if the entry is malformed.
   */
  decode(data: Uint8Array): R | null;
  /** Returns the request that the proposer keeps and may modify. Throws if it cannot be proposed. */
  prepare(request: R): R;
  /** Converts the request's wall clock times, in place, to the clock that expires keys. */
  adjustTimes(request: R, clock: { adjustForClockSkew(instant: bigint): bigint }): void;
  /**
   * Whether a member may apply a committed entry before its own WAL has it. A crash then undoes the entry on that member
   * until it has caught up. Hot path.
   *
   * @throws {RaftError} like `decode`.
   */
  mayApplyAhead(data: Uint8Array): boolean;
  /** Whether the request must pass the admission gate, which enforces quotas and the memory budget. */
  isBudgeted(request: R): boolean;
  /** Returns each possible outcome of a budgeted request. There is at least one. */
  branchesOf(request: R, store: Store): readonly Branch[];
  /** Returns the owner of each lease that the request grants. */
  grantOwnersOf(request: R): readonly (string | null)[];
  /** Adds the admission gate's guards to a request near a limit. Returns null if it is proposed as it is. */
  guard(request: R, guards: readonly TxnCheck[], store: Store): GuardedWrite | null;
  describe(request: R): RequestSummary;
}
