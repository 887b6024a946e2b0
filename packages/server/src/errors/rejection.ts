// Marks the errors of requests that had no effect and never will. Error 300 also covers timeouts, after which a write
// may still commit. The bodies of /v2 are etcd's, so a response header carries the difference.

import { OverloadedError, REJECTION_HEADER } from "@kv/http/internal/runtime";
import type { HttpHeaders } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError, statusOf } from "@kv/store";
import { KvError } from "./kv-error.ts";

/**
 * Why a request was rejected. Clients retry `overloaded` and `unavailable`, which are temporary states of one member.
 * They report every other reason, because those limits apply on all members.
 */
export type RejectionReason = "memory" | "quota" | "leases" | "overloaded" | "unavailable";

const reasons = new WeakMap<Error, RejectionReason>();

/** Returns error 300 for a request that was never proposed. */
export function rejection(reason: RejectionReason, cause: string, index: number = 0): EtcdError {
  return markRejected(new EtcdError(ErrorCode.RaftInternal, cause, index), reason);
}

/** Converts an engine's `OverloadedError` to a rejection, and returns any other error unchanged. */
export function fromBodyError(error: unknown): unknown {
  return error instanceof OverloadedError ? rejection("overloaded", error.message) : error;
}

/** Returns why a request was rejected, or undefined if the error is not a rejection. */
export function rejectionReasonOf(error: Error): RejectionReason | undefined {
  return reasons.get(error);
}

/** Gives a reason to an error that has a code of its own. */
export function markRejected<E extends Error>(error: E, reason: RejectionReason): E {
  reasons.set(error, reason);
  return error;
}

/**
 * Returns the HTTP status of an error. An exceeded quota is 403, because load balancers count a 500 against the member,
 * and etcd's Go client discards its body and reports that the member has no leader.
 */
export function errorStatus(error: EtcdError | KvError): number {
  if (error instanceof KvError) return error.status;
  const status = statusOf(error.errorCode);
  return status === 500 && reasons.get(error) === "quota" ? 403 : status;
}

/** Returns the message of an error under `/kv/`. For error 300, it says what happened instead of "Raft Internal Error". */
export function describeError(error: EtcdError | KvError, isWrite: boolean): string {
  if (error.errorCode !== ErrorCode.RaftInternal) return error.message;
  const reason = reasons.get(error);
  if (reason !== undefined) return `request rejected (${reason}): ${error.etcdCause}`;
  return isWrite ? `${error.etcdCause}; the write may still be applied` : error.etcdCause;
}

/** Returns `headers`, followed by the reason if `error` is a rejection. */
export function withRejection(headers: HttpHeaders, error: unknown): HttpHeaders {
  const cause = fromBodyError(error);
  const reason = cause instanceof Error ? reasons.get(cause) : undefined;
  return reason === undefined ? headers : [...headers, [REJECTION_HEADER, reason]];
}
