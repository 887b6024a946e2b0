// Applies a tagged entry at most once per write ID, and records its outcome in the session table. Hot path.

import { ErrorCode, EtcdError, StoreEvent, type Store } from "@kv/store";
import { storedValueOf } from "@kv/store/internal";
import { isAccountPath } from "../entries/auth-paths.ts";
import type { OnceTag, Verdict } from "../entries/once/once-tag.ts";
import { OutcomeRecord, withValue, type Outcome } from "../entries/once/outcome.ts";
import type { TxnOutcome, TxnRequest } from "../entries/txn/txn-request.ts";
import type { V3Outcome } from "../entries/v3/v3-request.ts";
import { rejection } from "../errors/rejection.ts";

const RECORDED: Verdict = { kind: "recorded" };

/** The part of the state machine that feature level 4 adds. */
export class SessionApplier {
  readonly #store: Store;
  readonly #now: () => number;
  /** Every write in the loaded snapshot was applied before this time. */
  #loadedAtMs: number;

  /** `now` returns monotonic milliseconds, which affect only the verdicts. */
  constructor(store: Store, now: () => number) {
    this.#store = store;
    this.#now = now;
    this.#loadedAtMs = now();
  }

  /** Call it after a snapshot has been loaded. */
  restored(): void {
    this.#loadedAtMs = this.#now();
  }

  /** Returns why an entry must be skipped, or null if it is to be applied. */
  check(tag: OnceTag): Verdict | null {
    const { sessions } = this.#store;
    const found = sessions.find(tag);
    if (found === null) return null;
    if (typeof found !== "string") return { kind: "repeated", outcome: found };
    const ageMs = found === "outdated" ? this.#now() - (sessions.horizonLocalMs ?? this.#loadedAtMs) : 0;
    return { kind: found, ageMs };
  }

  /** Records the outcome of an applied entry if it is that of the write. Otherwise returns null. */
  record(tag: OnceTag, outcome: Outcome | null): Verdict | null {
    if (outcome === null || !tag.completes) return null;
    const { index, failure } = outcome;
    if (failure !== undefined && tag.checkCount === null) return null;
    const isReplaced = tag.response !== null && failure === undefined;
    const record = new OutcomeRecord(isReplaced ? { index, response: JSON.parse(tag.response) } : outcome);
    this.#store.sessions.record(tag, record, record.sizeBytes, this.#now());
    return RECORDED;
  }
}

/** Returns the error that unwinds the handler of a skipped entry. Its client gets the verdict instead. */
export function skippedError(): EtcdError {
  return rejection("unavailable", "the write ID has been used");
}

/** Returns the outcome of a v2 request, or null if it has had no effect. */
export function v2OutcomeOf(result: object | null): Outcome | null {
  if (result instanceof StoreEvent) return eventOutcomeOf(result);
  if (!(result instanceof EtcdError) || result.errorCode === ErrorCode.RaftInternal) return null;
  return { index: result.index, failure: { errorCode: result.errorCode, cause: result.etcdCause } };
}

/** Returns the outcome of a TXN entry, or null if its handler decides what follows. */
export function txnOutcomeOf(
  tag: OnceTag,
  request: TxnRequest,
  { txn, leases, event }: TxnOutcome,
): Outcome | null {
  const { index, reads, writes, failure } = txn;
  const [lease] = leases;
  if (typeof lease === "string") return null;
  if (lease !== undefined) return { index, lease: { id: lease.id, ttl: lease.ttl } };
  if (failure === null) {
    if (request.writes.length === 0 && tag.response === null) return null;
    // /v2/keys and /kv/raw propose a set as a transaction that reads its own key.
    const isSet = event !== undefined && event.node.key === tag.reads[0];
    return { index, reads, writes, event: isSet ? eventOutcomeOf(event).event : undefined };
  }
  const { part, reason } = failure;
  // The access guards precede the client's checks, and all other guards follow them.
  const guardCount = part === "check" ? request.checks.findIndex(({ path }) => !isAccountPath(path)) : 0;
  const position = failure.position - guardCount;
  const isOwn = part === "write" || (guardCount >= 0 && position >= 0 && position < (tag.checkCount ?? 0));
  if (!isOwn || typeof reason === "string") return null;
  return { index, reads, failure: { errorCode: reason.errorCode, cause: reason.etcdCause, part, position } };
}

/** Returns the outcome of a V3 entry, which has a tag only if it deletes one key for `/kv/raw`. */
export function v3OutcomeOf(outcome: V3Outcome): Outcome | null {
  if (typeof outcome === "string" || !("responses" in outcome)) return null;
  return outcome.responses[0]?.responseDeleteRange?.deleted === 1 ? { index: outcome.header.revision } : null;
}

function eventOutcomeOf({ etcdIndex, action, node, prevNode }: StoreEvent): Outcome {
  const placeholder = storedValueOf(node) === null ? null : "";
  return { index: etcdIndex, event: { action, node: withValue(node, placeholder), prevNode } };
}
