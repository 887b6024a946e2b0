// What each kind of raft entry must define. kinds.ts lists the kinds.

import type { FeatureLevel } from "../config/feature-level.ts";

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
  /** Whether the request must pass the admission gate, which enforces quotas and the memory budget. */
  isBudgeted(request: R): boolean;
  describe(request: R): RequestSummary;
}
