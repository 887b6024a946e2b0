// What a request carries through the raft log if its client has sent a write ID.

import type { Obstacle, StoredOutcome, WriteId } from "@kv/store/internal";

/** Says which write an entry belongs to, and which of the entry's results is that write's outcome. */
export interface OnceTag extends WriteId {
  /**
   * Whether the entry's success completes the write. Otherwise the entry only prepares it, and is merely skipped if the
   * write has an outcome.
   */
  readonly completes: boolean;
  /**
   * Null if the handler may try something else after a failure, which is then no outcome. Otherwise the number of checks
   * that are the client's own. The guards around them fail without an outcome.
   */
  readonly checkCount: number | null;
  /** The paths that a transaction reads. Every member reads them, because any may have to return them. */
  readonly reads: readonly string[];
  /** The JSON of a `RecordedResponse` that is the outcome in place of the entry's result, or null. */
  readonly response: string | null;
  /** Receives the verdict on the member that has proposed the entry. It is not replicated. */
  readonly listener?: { verdict: Verdict | null };
}

/**
 * What has become of a tagged entry. `ageMs` is the least time since the last write of any ended session, so a call that
 * is younger cannot have been applied.
 */
export type Verdict =
  | { readonly kind: "recorded" }
  | { readonly kind: "repeated"; readonly outcome: StoredOutcome }
  | { readonly kind: Obstacle; readonly ageMs: number };
