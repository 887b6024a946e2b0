// Entity tags and conditional requests (RFC 9110, section 13). A tag is the cluster ID and a key's modified index, so a
// tag from another cluster never matches.

import type { HttpRequest } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import type { Request } from "../../entries/v2/request.ts";
import type { Server } from "../../api/server-api.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { invalidField } from "../routing/params.ts";
import { rejection } from "../../errors/rejection.ts";

/** Describes the headers in OpenAPI. */
export const CONDITION_HEADERS: z.ZodRawShape = {
  "If-Match": z.string().describe("Require one of these ETags, or with * that the key exists."),
  "If-None-Match": z.string().describe("Require none of these ETags, or with * that the key does not exist."),
};

/** Parsing a longer header could block the event loop. It has space for about 100 tags. */
const HEADER_MAX_BYTES = 4_096;

/** Attempts of a write that has to read the key first, and then finds it changed. */
const ATTEMPTS_MAX = 16;

const TAG = /(W\/)?"([^"]*)"/g;

/** The errors with which the store reports that a v2 condition does not hold. */
export const MISMATCHES: ReadonlySet<number> = new Set([
  ErrorCode.KeyNotFound,
  ErrorCode.CompareFailed,
  ErrorCode.KeyExists,
]);

/** The modified indexes that a header selects. */
type Versions = Pick<ReadonlySet<number>, "has">;

/** The header `*`. */
const ANY: Versions = { has: () => true };

interface Conditions {
  readonly match: Versions | null;
  readonly noneMatch: Versions | null;
}

/** Returns the ETag header of a version. */
export function etagOf(clusterId: string, modifiedIndex: number): readonly [string, string] {
  return ["ETag", `"${clusterId}-${modifiedIndex}"`];
}

/** Returns error 101, which has status 412. */
export function compareFailed(key: string, index: number): EtcdError {
  return new EtcdError(ErrorCode.CompareFailed, key, index);
}

/** Returns null if the request is unconditional. @throws {EtcdError} 209 if a header is malformed. */
export function conditionsOf(request: HttpRequest, clusterId: string): Conditions | null {
  if ((request.header("if-match") ?? request.header("if-none-match")) === undefined) return null;
  const parse = (name: string): Versions | null => {
    const lines = request.headers.filter(([other]) => other.toLowerCase() === name);
    if (lines.length === 0) return null;
    const text = lines.map(([, value]) => value).join(",");
    if (text === "*") return ANY;
    if (text.length > HEADER_MAX_BYTES || !text.includes('"') || /[^,\s]/.test(text.replace(TAG, "")))
      throw invalidField(`${name}: expected * or ETags in double quotes`);
    const indexes = new Set<number>();
    for (const [, weak, tag = ""] of text.matchAll(TAG)) {
      const [, id, index] = /^(\w+)-([1-9]\d{0,14})$/.exec(tag) ?? [];
      if (id === clusterId && (weak === undefined || name === "if-none-match")) indexes.add(Number(index));
    }
    return indexes;
  };
  return { match: parse("if-match"), noneMatch: parse("if-none-match") };
}

/**
 * Turns the conditional headers into the conditions of `request`, and calls `write`.
 *
 * @throws {EtcdError} 101 if a condition does not hold.
 */
export function writeIf<T>(
  call: RouteCall,
  request: Request,
  server: Pick<Server, "clusterId" | "etcdIndex">,
  write: () => Promise<T>,
): Promise<T> {
  const conditions = conditionsOf(call.request, server.clusterId);
  if (conditions === null) return write();
  return (async () => {
    const isTranslated = translate(conditions, request);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      if (!isTranslated) {
        await call.readBarrier();
        pinVersion(conditions, request, call.store.peekNode(request.path)?.modifiedIndex, server.etcdIndex);
      }
      try {
        return await write();
      } catch (error) {
        if (!(error instanceof EtcdError && MISMATCHES.has(error.errorCode))) throw error;
        if (isTranslated) throw compareFailed(request.path, error.index);
      }
    }
    throw rejection("overloaded", "the key changes too often; nothing was written");
  })();
}

/** Sets the equivalent v2 condition, or returns false if there is none. */
function translate({ match, noneMatch }: Conditions, request: Request): boolean {
  const isPut = request.method === "PUT";
  if (match === null && noneMatch === ANY && isPut) request.prevExist = false;
  else if (noneMatch !== null) return false;
  else if (match instanceof Set && match.size === 1) [request.prevIndex] = match;
  // With an empty value, `prevExist` would also update a directory. A delete always requires its key.
  else if (match === ANY && (!isPut || request.val !== "")) request.prevExist = isPut ? true : null;
  else return false;
  return true;
}

/** Like `pinVersion`, for a key that moves. A move changes the index, so each tag since the last write is current. */
export function pinMoved(
  conditions: Conditions,
  request: Request,
  file: { readonly modRevision: number; readonly modifiedIndex: number } | null,
  index: number,
): void {
  const tags = [conditions.noneMatch, conditions.match].flatMap((set): number[] =>
    set instanceof Set ? [...set] : [],
  );
  const current = file && tags.find((tag) => tag >= file.modRevision && tag <= file.modifiedIndex);
  pinVersion(conditions, request, current ?? file?.modifiedIndex, index);
  request.prevIndex = 0;
  if (tags.length > 0 || !translate(conditions, request)) request.prevIndex = file?.modifiedIndex ?? 0;
}

/** Evaluates the conditions on the key's current version, and makes the request depend on that version. */
function pinVersion(
  { match, noneMatch }: Conditions,
  request: Request,
  version: number | undefined,
  index: number,
): void {
  const isMet =
    version === undefined ? match === null : (match ?? ANY).has(version) && !noneMatch?.has(version);
  if (!isMet) throw compareFailed(request.path, index);
  if (version === undefined && request.method === "DELETE")
    throw new EtcdError(ErrorCode.KeyNotFound, request.path, index);
  request.prevExist = version === undefined ? false : null;
  request.prevIndex = version ?? 0;
}
