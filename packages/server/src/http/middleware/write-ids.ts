// Serves the requests that have a write ID, so that all copies of a write get the same outcome. Hot path.
//
// Each copy runs through its handler as usual, and the state machine decides whether its entries apply. A handler can
// also fail without an entry, for example on a quota. Another copy may have been applied by then, or may still be on its
// way, so such a response is itself proposed as the outcome, and is returned only if it wins.

import { discard } from "@kv/http/internal";
import { REJECTION_HEADER, verifiedUser } from "@kv/http/internal/runtime";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { ErrorCode, EtcdError } from "@kv/store";
import { SESSIONS_LEVEL, type StoredOutcome } from "@kv/store/internal";
import type { MemberServer, Server } from "../../api/server-api.ts";
import { audit, auditOf } from "../../auth/access/audit-record.ts";
import { hasAny } from "../../auth/access/identity.ts";
import { hasFailedLogin, type Authorizer } from "../../auth/authorizer.ts";
import { abridged, OUTCOME_VALUES_MAX_UNITS, readOutcome } from "../../entries/once/outcome.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { PendingWrite } from "../../propose/pending-write.ts";
import { keyErrorResponse } from "../encoding/responses.ts";
import { parseWriteId, QUESTION, writeIdIn, WRITE_HEADER } from "../encoding/write-id.ts";

/** Membership changes are raft's own entries, which cannot have a tag. */
const SUPPORTED_PATHS = /^\/(?:v2\/keys(?:\/|$)|v2\/auth\/|kv\/(?!members))/;

const NOTHING = { checks: [], reads: [], writes: [] };

interface WriteIdDeps {
  readonly authorizer: Authorizer;
  /** Returns the wall clock in Unix nanoseconds. */
  readonly now: () => bigint;
}

/** One copy of a write. */
interface Copy extends WriteIdDeps {
  readonly server: MemberServer;
  readonly request: HttpRequest;
  readonly write: PendingWrite;
}

/** Wraps the handler of a client port. */
export function withWriteIds(
  server: Server,
  { authorizer, now }: WriteIdDeps,
  handler: HttpHandler,
): HttpHandler {
  const serve = (member: MemberServer, request: HttpRequest, text: string): ReturnType<HttpHandler> => {
    const sent = parseWriteId(text);
    if (sent instanceof EtcdError) return keyErrorResponse(sent, server.clusterId);
    const user = (): string | null => (authorizer.isEnabled ? (verifiedUser(request) ?? "") : null);
    const write = new PendingWrite(request, sent, headOf(request), user);
    const copy = { server: member, request, write, authorizer, now };
    const response = handler(request);
    return response instanceof Promise ? response.then((late) => finish(copy, late)) : finish(copy, response);
  };
  return (request) => {
    const { method, path } = request;
    const isRead = method === "GET" || method === "HEAD" || method === "OPTIONS";
    const text = isRead && path !== "/kv/features" ? undefined : writeIdIn(request);
    if (text === undefined) return handler(request);
    if (isRead || (text === QUESTION && path === "/kv/txn")) {
      if (server.mode === "gateway" || server.writePosition === null) return handler(request);
      return Promise.resolve(handler(request)).then((response) => withState(server, response, ""));
    }
    if (server.mode === "gateway" || !SUPPORTED_PATHS.test(path))
      return keyErrorResponse(new KvError(KvErrorCode.Unsupported, "a write ID"), server.clusterId);
    if (server.writePosition !== null) return serve(server, request, text);
    // This member may lag behind the one that has announced the level to the client.
    return orError(server, async () => {
      await server.readBarrier(request);
      if (server.writePosition !== null) return serve(server, request, text);
      const cause = `a write ID requires feature level ${SESSIONS_LEVEL}`;
      return keyErrorResponse(
        new KvError(KvErrorCode.LevelTooLow, cause, server.etcdIndex),
        server.clusterId,
      );
    });
  };
}

function headOf(request: HttpRequest): string {
  const head = `${request.method} ${request.path}?${request.query}`;
  if (!request.path.startsWith("/kv/raw/")) return head;
  return `${head} ${request.header("if-match")} ${request.header("if-none-match")}`;
}

function finish(copy: Copy, response: HttpResponse): ReturnType<HttpHandler> {
  // A handler can fail after its entry, and the client's next copy then gets the outcome.
  if (copy.write.verdict?.kind === "recorded")
    return withState(copy.server, response, response.status < 500 ? " recorded" : "");
  return orError(copy.server, async () => {
    if (copy.write.verdict === null && isFinal(copy.request, response)) await settle(copy, response);
    return respond(copy, response);
  });
}

/** Whether a response would be the same on any member and after a wait. A redirect leads to another request. */
function isFinal(request: HttpRequest, response: HttpResponse): boolean {
  const { body } = response;
  const isShort = body === null || (typeof body === "string" && body.length <= OUTCOME_VALUES_MAX_UNITS);
  if (!isShort || hasFailedLogin(request)) return false;
  const reason = response.headers.find(([name]) => name === REJECTION_HEADER)?.[1];
  if (reason !== undefined) return reason !== "overloaded" && reason !== "unavailable";
  return response.status < 300 || (response.status >= 400 && response.status < 500);
}

/** Gets a verdict on a response that no entry has decided. */
async function settle({ server, request, write, authorizer }: Copy, response: HttpResponse): Promise<void> {
  const identity = await authorizer.identify(request.header("authorization"), request);
  if (identity.kind === "refused") return;
  if (identity.kind === "guest" && (response.status === 401 || !hasAny(identity, "write"))) {
    // An anonymous caller must not fill the raft log. A member that has applied a revocation has every earlier outcome.
    const found = server.localState.store.sessions.find(write.tag());
    if (found !== null && typeof found !== "string") write.verdict = { kind: "repeated", outcome: found };
    return;
  }
  write.respondWith(response);
  try {
    await server.txn.commit(NOTHING, write.context());
  } catch (error) {
    if (write.verdict === null) throw error; // otherwise it only says that the entry was skipped
  }
}

async function respond(copy: Copy, response: HttpResponse): Promise<HttpResponse> {
  const { server, write } = copy;
  const { verdict } = write;
  if (verdict === null) return withState(server, response, "");
  if (verdict.kind === "recorded") return withState(server, response, " recorded");
  discard(response);
  if (verdict.kind === "repeated") return repeat(copy, verdict.outcome, response.status === 401);
  const isConflict = verdict.kind === "conflict";
  const code = isConflict ? KvErrorCode.WriteIdInUse : KvErrorCode.OutcomeForgotten;
  const error = await keyErrorResponse(new KvError(code, "", server.etcdIndex), server.clusterId);
  return withState(server, error, isConflict ? "" : ` forgotten ${Math.floor(verdict.ageMs)}`);
}

/** Returns the response of an earlier copy. A caller who is now denied learns what has happened, but no values. */
async function repeat(copy: Copy, { content }: StoredOutcome, isDenied: boolean): Promise<HttpResponse> {
  const { server, request, write, now } = copy;
  const stored = readOutcome(content, now());
  audit(request, { isDenied: false, details: { ...auditOf(request)?.details, repeated: true } });
  if (stored.response !== undefined) return withState(server, stored.response, " repeated");
  assert(write.replay !== null, "a route whose entries complete a write can replay their outcome");
  const outcome = isDenied ? abridged(stored) : stored;
  return withState(server, await write.replay(outcome), outcome.isAbridged ? " abridged" : " repeated");
}

function withState(server: MemberServer, response: HttpResponse, state: string): HttpResponse {
  const { status, headers, body } = response;
  return { status, headers: [...headers, [WRITE_HEADER, `${server.writePosition}${state}`]], body };
}

/** Turns a timeout or a shutdown into its response. */
async function orError(server: Server, serve: () => Promise<HttpResponse>): Promise<HttpResponse> {
  try {
    return await serve();
  } catch (error) {
    if (!(error instanceof EtcdError && error.errorCode === ErrorCode.RaftInternal)) throw error;
    return keyErrorResponse(error, server.clusterId);
  }
}
