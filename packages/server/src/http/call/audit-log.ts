// The audit log: a JSON line for each write, denial and administrative action.
//
// It wraps the whole client handler and records every request that is not a read, so a new route is covered by
// default. Handlers only add keys or exempt heartbeats (../../auth/access/audit-record.ts). It reads no body, query or
// Authorization header, so it cannot record a value or a password.

import type { Logger } from "@kv/http";
import { verifiedUser, REJECTION_HEADER } from "@kv/http/internal/runtime";
import { HttpBodyError, type HttpHandler, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { AuditRecord, auditOf } from "../../auth/access/audit-record.ts";
import { PROBE_KEY } from "../../auth/login/failure-log.ts";
import { systemClock } from "../../runtime/clock.ts";
import { auditLine, AuditRepeats } from "./audit-repeats.ts";
import { flatCopy } from "@kv/shared/flat-string";

/** The destination and scope of an audit log. */
export interface AuditLogOptions {
  /** Receives each record as a line of JSON with its newline, before the response is sent. It must not block or throw. */
  readonly write: (line: string) => void;
  /**
   * Limits the writes that are recorded to keys that start with one of these, and to their ancestors. Denials and
   * administrative actions are always recorded. Default: all keys.
   */
  readonly prefixes?: readonly string[];
  /**
   * Summarizes repeated denials until this signal aborts, which writes the last summaries. Default: every denial has
   * its own record.
   *
   * @internal
   */
  readonly summarizeUntil?: AbortSignal;
}

/** What a request did to the resource at its path. */
export type AuditAction = "changed" | "deleted" | "exported";

type Outcome = "ok" | "denied" | "failed" | "unknown";

/** Longer keys and paths are cut, so that one client cannot fill the destination's queue with a few requests. */
const TEXT_MAX_UNITS = 1_024;
const DETAILS_MAX_UNITS = 16_384;
/** A lease of the v3 API can have any number of keys. */
export const KEYS_MAX = 4_096;
const STREAM_RESPONSE: HttpResponse = { status: 200, headers: [], body: null };
/** Matched here, so that heartbeats are also exempt while the member is not ready to route them. */
const LEASE_RENEWAL = /^\/kv\/leases\/[^/]+\/renew$/;
const NEEDS_ESCAPE = /[^ !#-[\]-~]/;

/** Wraps a member's client handler. Apply it outside other middleware, so that it records their denials too. */
export function withAuditLog(handler: HttpHandler, input: AuditLogOptions): HttpHandler {
  const { write, prefixes = [], summarizeUntil } = input;
  const denials = summarizeUntil && new AuditRepeats(write, systemClock, summarizeUntil);
  // A write to an ancestor can delete the prefix, directly or by setting a TTL.
  const isCovered = (key: string): boolean =>
    prefixes.length === 0 ||
    key === "/" ||
    prefixes.some((prefix) => key.startsWith(prefix) || prefix.startsWith(`${key}/`));
  const isWanted = ({ isRecorded, keys }: AuditRecord, outcome: Outcome): boolean =>
    outcome === "denied"
      ? isRecorded || keys?.length !== 1 || keys[0] !== PROBE_KEY
      : isRecorded && (prefixes.length === 0 || keys === null || keys.some(isCovered));

  return (request) => {
    const { method, remote } = request; // a closed socket no longer has an address
    const isRead = method === "GET" || method === "HEAD" || method === "OPTIONS";
    const record = new AuditRecord(request, !isRead && !LEASE_RENEWAL.test(request.path), isCovered);
    const respond = (response: HttpResponse): HttpResponse => {
      const outcome = outcomeOf(record, response);
      if (!isWanted(record, outcome)) return response;
      const fields = fieldsOf(request, remote, record, outcome, response);
      if (outcome === "denied" && denials !== undefined) denials.add(timestamp(), fields);
      else write(auditLine(timestamp(), fields));
      return response;
    };
    record.reportDenial = () => {
      if (record.isDenied) respond(STREAM_RESPONSE);
      record.isDenied = false;
      record.keys = null;
    };
    const fail = (error: unknown): never => {
      const outcome = error instanceof HttpBodyError ? "failed" : "unknown";
      if (isWanted(record, outcome))
        write(auditLine(timestamp(), fieldsOf(request, remote, record, outcome, null)));
      throw error;
    };
    let response: ReturnType<HttpHandler>;
    try {
      response = handler(request);
    } catch (error) {
      return fail(error);
    }
    return response instanceof Promise ? response.then(respond, fail) : respond(response);
  };
}

/** Logs that `request` changed or deleted the resource at its path. `index` is the store index afterwards. */
export function logChange(request: HttpRequest, logger: Logger, index: number): void {
  const record = auditOf(request);
  if (record !== undefined) record.index = index;
  logAction(request.method === "DELETE" ? "deleted" : "changed", request, logger);
}

/** Writes a completed administrative action to the log output, and marks it for the audit log even if it is a GET. */
export function logAction(action: AuditAction, request: HttpRequest, logger: Logger): void {
  const record = auditOf(request);
  if (record !== undefined) record.isRecorded = true;
  logger.notice(action, {
    what: request.path.slice(0, 200),
    by: verifiedUser(request)?.slice(0, 100) ?? "",
    from: request.remote.address,
  });
}

/** Copies more of a key than a record shows, so that the record does not retain a long one. */
export function auditedText(text: string): string {
  return flatCopy(text.slice(0, 2 * TEXT_MAX_UNITS));
}

/** A timeout, a lost leader and a shutdown all return 500, and the proposal may still commit. */
function outcomeOf({ isDenied, isUnknown, isFailed }: AuditRecord, response: HttpResponse): Outcome {
  const { status } = response;
  if (isDenied || status === 401) return "denied";
  if (status >= 500 && headerOf(response, REJECTION_HEADER) !== null) return "failed";
  if (isUnknown || (status === 500 && !isFailed)) return "unknown";
  return status < 300 && !isFailed ? "ok" : "failed";
}

function fieldsOf(
  request: HttpRequest,
  { address, commonName }: HttpRequest["remote"],
  { keys, keyCount, deletes, index, details }: AuditRecord,
  outcome: Outcome,
  response: HttpResponse | null,
): string {
  const user = verifiedUser(request);
  const forwardedFor = request.header("x-forwarded-for");
  let line = `"user":${user === null ? null : quote(user)},"address":"${address}"`;
  if (commonName !== undefined) line += `,"certificate":${quote(commonName)}`;
  // Proxies append to the header, so its end is the most reliable part.
  if (forwardedFor !== undefined) line += `,"forwardedFor":${quote(forwardedFor.slice(-TEXT_MAX_UNITS))}`;
  line += `,"operation":${quote(`${request.method} ${request.path}`)},"keys":${listOf(keys)}`;
  line += `,"deletes":${listOf(deletes ?? (request.method === "DELETE" ? keys : null))}`;
  if (keys !== null && (keyCount ?? keys.length) > Math.min(keys.length, KEYS_MAX))
    line += `,"keyCount":${keyCount ?? keys.length}`;
  if (details !== null) {
    const json = JSON.stringify(details);
    line += `,"details":${json.length > DETAILS_MAX_UNITS ? '{"truncated":true}' : json}`;
  }
  const reason = outcome === "failed" && response !== null ? headerOf(response, REJECTION_HEADER) : null;
  if (reason !== null) line += `,"reason":${quote(reason)}`;
  const applied =
    outcome === "ok" && response !== null ? (index ?? headerOf(response, "X-Etcd-Index")) : null;
  return `${line},"index":${applied},"outcome":"${outcome}","status":${response?.status ?? null}`;
}

function headerOf({ headers }: HttpResponse, wanted: string): string | null {
  for (const [name, value] of headers) if (name === wanted) return value;
  return null;
}

function listOf(texts: readonly string[] | null): string {
  if (texts === null) return "[]";
  return texts.length === 1 ? `[${quote(texts[0]!)}]` : `[${texts.slice(0, KEYS_MAX).map(quote).join(",")}]`;
}

/** Returns a JSON string. Invalid UTF-8 becomes U+FFFD, because many parsers reject lone surrogates. */
function quote(text: string): string {
  const cut = text.length > TEXT_MAX_UNITS ? `${text.slice(0, TEXT_MAX_UNITS)}…` : text;
  return NEEDS_ESCAPE.test(cut) ? JSON.stringify(cut.toWellFormed()) : `"${cut}"`;
}

let lastSecond = { unixMs: 0, text: "1970-01-01T00:00:00." };

/** Returns the time in ISO 8601. `toISOString` is slow, so it runs once per second. */
function timestamp(): string {
  const nowMs = Date.now();
  const fractionMs = nowMs % 1_000;
  const unixMs = nowMs - fractionMs;
  if (unixMs !== lastSecond.unixMs)
    lastSecond = { unixMs, text: new Date(unixMs).toISOString().slice(0, -4) };
  return `${lastSecond.text}${String(fractionMs).padStart(3, "0")}Z`;
}
