// Makes a write depend on the account records that authorized it, so that a lagging member cannot commit it after a
// revocation.
//
// The authorizer stores the guards on the request under a symbol, so that no layer has to pass them on. Most v2 requests,
// the lease operations of TXN entries and membership changes cannot have guards. Their handlers await `writeBarrier`,
// and an assertion fails the request of a handler that does not.

import { assert } from "@kv/shared/assert";
import { EtcdError, type TxnCheck } from "@kv/store";
import type { RequestContext } from "../api/server-api.ts";
import type { Applied, Proposal } from "../entries/kinds.ts";
import { newTxnRequest } from "../entries/txn/txn-request.ts";
import { setAsTxn } from "../entries/v2/guarded-put.ts";
import { putKindOf, type Request } from "../entries/v2/request.ts";
import { validateRequest } from "../entries/v2/validate-request.ts";
import { newV3Request, type V3Guard } from "../entries/v3/v3-request.ts";
import { SLICE_UNITS } from "../scheduling/time-slicing.ts";

const GUARDS = Symbol("access guards");
const CONFIRMED = Symbol("confirmed access");

/**
 * The caller of a proposal that no client's account guards: a quorum read, a member's own write, a batch of renewals, or
 * a write that a route for root or an embedding program has authorized.
 */
export const NO_CALLER = null;

/** A record's store path, and the index of its last change. */
type AccessGuard = TxnCheck & V3Guard;

/** Returns the guards of a write, or null if a record has changed since the request was authorized. */
type GuardSource = (request?: Proposal) => readonly AccessGuard[] | null;

interface Guarded {
  [GUARDS]?: GuardSource | undefined;
  readonly [CONFIRMED]?: true;
}

/** A write had no effect because its caller's user or roles have changed. It must be authorized again. */
export class AccessChangedError extends Error {
  override readonly name = "AccessChangedError";
}

/** Sets the guards of a request's writes. Undefined removes them. */
export function setAccessGuards(request: object | null, guards: GuardSource | undefined): void {
  const guarded: Guarded | null = request;
  if (guarded !== null) guarded[GUARDS] = guards;
}

/** Lets a request write without guards, because it has passed a read barrier or needs none. */
export function allowUnguarded(request: object): void {
  Reflect.set(request, CONFIRMED, true); // unlike an assignment, this accepts a frozen request
}

/** Returns undefined while authentication is disabled, and for the member's own writes. */
export function accessGuardsOf(context: object | null): GuardSource | undefined {
  const guarded: Guarded | null = context;
  return guarded?.[GUARDS];
}

/** Returns a context with the guards of `context`, for a write that continues if its client has gone. */
export function detached(context: RequestContext): RequestContext {
  const copy = { signal: new AbortController().signal };
  setAccessGuards(copy, accessGuardsOf(context));
  return copy;
}

/**
 * Reports whether a v2 request gets guards, by becoming a transaction. A read barrier would cost such a write a quarter of
 * its rate (wrk, three members). A large value stays a v2 request, which is encoded in slices.
 */
export function getsGuards(request: Request, context: object): boolean {
  return accessGuardsOf(context) !== undefined && isSmallSet(request);
}

/** Proposes a request with guards if its entry can have them. @throws {AccessChangedError} If one has failed. */
export async function proposeGuarded(
  request: Proposal,
  caller: object | null,
  guardsOf: GuardSource,
  propose: <P extends Proposal>(request: P) => Promise<Applied<P>>,
): Promise<Applied> {
  const isGuardable =
    request.method === "TXN" ? request.leaseOps.length === 0 : request.method === "V3" || isSmallSet(request);
  const guards = isGuardable ? guardsOf(request) : [];
  if (guards === null) throw new AccessChangedError();
  if (guards.length === 0) {
    const guarded: Guarded | null = caller;
    assert(
      request.method === "QGET" || guarded?.[CONFIRMED] === true,
      "a client's write has guards or follows a read barrier",
    );
    return propose(request);
  }
  if (request.method === "V3") {
    const outcome = await propose(newV3Request({ ...request, guards }));
    if (outcome === "guard-failed") throw new AccessChangedError();
    return outcome;
  }
  if (request.method !== "TXN") {
    const { txn, event } = await propose(setAsTxn(validateRequest(request), guards));
    if (txn.failure?.part === "check") throw new AccessChangedError();
    if (txn.failure?.reason instanceof EtcdError) throw txn.failure.reason;
    assert(event !== undefined, "a set without a lease has a store error or an event");
    return { event, listing: null, watcher: null };
  }
  // The guards go first, because the failure of a client's check reveals keys.
  const outcome = await propose(newTxnRequest({ ...request, checks: [...guards, ...request.checks] }));
  const { failure } = outcome.txn;
  if (failure?.part !== "check") return outcome;
  const position = failure.position - guards.length;
  if (position < 0) throw new AccessChangedError();
  return { ...outcome, txn: { ...outcome.txn, failure: { ...failure, position } } };
}

function isSmallSet(request: Request): boolean {
  const { method, dir, refresh, val } = request;
  return (
    method === "PUT" && !dir && refresh !== true && val.length <= SLICE_UNITS && putKindOf(request) === "set"
  );
}
