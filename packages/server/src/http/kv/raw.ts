// Serves /kv/raw/KEY, where the body is the value. Writes are v2 requests, so they work at feature level 0, unless they
// name a lease. Hot path.

import { isUtf8 } from "node:buffer";
import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { bytesToText } from "@kv/store";
import { MAX_PATH_DEPTH } from "@kv/store/internal";
import { z } from "zod";
import { LEASE_ID } from "../../entries/txn/txn-limits.ts";
import { KEY_TTL_MAX } from "../../entries/txn/txn-request.ts";
import { newRequest, type Request } from "../../entries/v2/request.ts";
import { leaseError } from "../../propose/lease-errors.ts";
import { nextIteration, runSliced, SLICE_UNITS } from "../../scheduling/time-slicing.ts";
import type { MemberServer, Server } from "../../api/server-api.ts";
import { checkReadable } from "../../api/local-state.ts";
import { valueBody, type LocalReads } from "../../streams/read-body.ts";
import { measureInSlices } from "../../entries/write-cost.ts";
import { textInSlices } from "../encoding/percent.ts";
import { clusterIdHeader } from "../encoding/responses.ts";
import { flatCopy } from "@kv/shared/flat-string";
import type { RouteCall } from "../routing/route-call.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import { compareFailed, CONDITION_HEADERS, conditionsOf, etagOf, writeIf } from "./conditions.ts";
import { valuePathOf, writeMoved, type Written } from "./moved-key.ts";
import { authorizeAttach, leaseUserOf } from "../call/lease-access.ts";
import { needsBarrier } from "../call/write-barrier.ts";
import { integer, invalidField, NON_ASCII, staleFlag, type BodyFormat } from "../routing/params.ts";
import { BINARY, readFile, VALUE_HEADERS } from "../routing/raw-value.ts";
import { route, type RouteDeps, type Route } from "../routing/route.ts";

/** The limit is that of a v2 form. */
const RAW_BODY: BodyFormat<string> = {
  limitBytes: 10_485_760,
  schema: z.string(),
  type: BINARY,
  parse: (latin1) => latin1,
};

const putQuery = z.strictObject({
  ttl: integer
    .pipe(z.int().positive("expected at least 1").max(KEY_TTL_MAX, `expected at most ${KEY_TTL_MAX}`))
    .optional()
    .describe("In seconds. Default: none."),
  lease: z
    .string("expected one value")
    .regex(LEASE_ID, "expected 16 lower-case hex digits")
    .optional()
    .describe("Attach the key to this lease. Requires feature level 3 or higher."),
});

/** Matches a request target whose key needs neither decoding nor cleaning. */
const PLAIN_STALE_READ = /^\/kv\/raw((?:\/[\w~:@-][\w~:@.-]*)+)\?stale=true$/;

/** The fast path requires a short body. */
const FAST_VALUE_UNITS = 4_096;

type FastPath = NonNullable<HttpResponse["again"]>;

interface GetDeps extends LocalReads {
  readonly server: Server;
  readonly clusterId: string;
  readonly isMember: boolean;
  readonly again: FastPath | null;
}

/** Creates the routes of raw values. `member` is null on a gateway. */
export function rawRoutes(deps: RouteDeps, reads: LocalReads, member: MemberServer | null): Route[] {
  const { server } = deps;
  const common = { path: "/kv/raw/*", feature: "raw", access: "caller", audit: null } as const;
  const reading = { ...common, headers: CONDITION_HEADERS, query: z.strictObject({ stale: staleFlag }) };
  const writing = { ...common, headers: CONDITION_HEADERS, authorize: requireWrite };
  // A gateway has no fast path under /kv/, because that would bypass its cutover gate.
  const again = member !== null && deps.getFastPath === true ? staleFastPath(member, deps) : null;
  const getDeps = { ...reads, server, clusterId: server.clusterId, isMember: member !== null, again };
  const handle = (call: RouteCall, { query }: { query: { stale: boolean } }) =>
    get(call, query.stale, getDeps);
  return [
    route({
      ...reading,
      method: "GET",
      id: "getValue",
      summary: "Read a value as bytes",
      responses: () => ({ 200: [BINARY, "The value."], 304: null }),
      handle,
    }),
    route({
      ...reading,
      method: "HEAD",
      id: "headValue",
      summary: "Get the ETag of a value",
      responses: () => ({ 200: null, 304: null }),
      handle,
    }),
    route({
      ...writing,
      method: "PUT",
      id: "putValue",
      summary: "Store the request body as a value",
      query: putQuery,
      body: RAW_BODY,
      responses: () => ({ 201: null, 204: null }),
      replay: (call, { event, index }) =>
        putResponse(call, server, { isCreated: event?.prevNode === null, modifiedIndex: index }),
      handle: (call, { query, body }) => put(call, query, body, deps),
    }),
    route({
      ...writing,
      method: "DELETE",
      id: "deleteValue",
      summary: "Delete a value",
      responses: () => ({ 204: null }),
      replay: (call, { index }) => deleteResponse(call, index),
      handle: (call) => remove(call, deps),
    }),
  ];
}

function keyOf({ param }: RouteCall): string {
  // `/kv/raw/config/$NAME` with an unset variable must not write `/config`.
  if (param.endsWith("/")) throw invalidField("key ends with a slash");
  return cleanKey(param);
}

function requireWrite(call: RouteCall): void {
  call.caller.require({ key: keyOf(call), isWrite: true, recursive: false });
}

async function get(call: RouteCall, stale: boolean, reads: GetDeps): Promise<HttpResponse> {
  const { clusterId, again } = reads;
  const key = keyOf(call);
  const conditions = conditionsOf(call.request, clusterId);
  await call.prepareRead(stale, (caller) => caller.require({ key, isWrite: false, recursive: false }));
  if (!reads.isMember) checkReadable(reads.local);
  const file = readFile(reads.local.store, valuePathOf(reads.server, storePath(key)));
  const { modifiedIndex } = file.node;
  if (conditions?.match?.has(modifiedIndex) === false) throw compareFailed(key, file.etcdIndex);
  const headers = [...call.headers(VALUE_HEADERS, file.etcdIndex), etagOf(clusterId, modifiedIndex)];
  if (conditions?.noneMatch?.has(modifiedIndex) === true) return { status: 304, headers, body: null };
  const body = valueBody(reads, file, call.request);
  if (body instanceof Promise) return { status: 200, headers, body: await body };
  return stale && conditions === null && again !== null
    ? { status: 200, headers, body, again }
    : { status: 200, headers, body };
}

/** Serves a connection's further stale reads from their request targets alone, as `getFastPath` does for v2. */
function staleFastPath(server: MemberServer, { authorizer }: RouteDeps): FastPath {
  const constant = [...VALUE_HEADERS, clusterIdHeader(server.clusterId)];
  let indexHeader: readonly [string, string] = ["X-Etcd-Index", ""];
  return (target) => {
    if (authorizer.isEnabled || target.length > MAX_PATH_DEPTH) return null;
    const key = PLAIN_STALE_READ.exec(target)?.[1];
    const file = key === undefined ? null : server.file(storePath(key), FAST_VALUE_UNITS);
    if (!file?.value.isWellFormed()) return null;
    const index = String(server.etcdIndex);
    if (indexHeader[1] !== index) indexHeader = ["X-Etcd-Index", index];
    return {
      status: 200,
      headers: [...constant, indexHeader, etagOf(server.clusterId, file.modifiedIndex)],
      body: file.value,
    };
  };
}

async function put(
  call: RouteCall,
  { ttl, lease }: z.infer<typeof putQuery>,
  latin1: string,
  { server, now }: RouteDeps,
): Promise<HttpResponse> {
  if (call.request.header("content-range") !== undefined)
    throw invalidField("Content-Range is not supported");
  // The encoding is not stored, so readers would get the compressed bytes as the value.
  if ((call.request.header("content-encoding")?.toLowerCase() ?? "identity") !== "identity")
    throw invalidField("Content-Encoding is not supported; omit it to store the body as it is");
  if (ttl !== undefined && lease !== undefined)
    throw invalidField("a key can have a ttl or a lease, not both");
  const request = newRequest("PUT", storePath(keyOf(call)));
  if (NON_ASCII.test(latin1)) await decodeValue(request, latin1);
  else request.val = latin1.length > SLICE_UNITS ? latin1 : flatCopy(latin1);
  if (latin1.length > SLICE_UNITS) await measureInSlices(request);
  if (ttl !== undefined) request.expiration = now() + BigInt(ttl) * 1_000_000_000n;
  const write = (): Promise<Written> =>
    lease === undefined ? execute(call, request, server) : attach(call, request, lease, server);
  const written = await writeIf(call, request, server, write).catch((error: unknown) =>
    writeMoved(call, request, server, error, write),
  );
  return putResponse(call, server, written);
}

function putResponse(call: RouteCall, server: Server, { isCreated, modifiedIndex }: Written): HttpResponse {
  const headers = call.headers([etagOf(server.clusterId, modifiedIndex)], modifiedIndex);
  return { status: isCreated ? 201 : 204, headers, body: null };
}

async function remove(call: RouteCall, { server }: RouteDeps): Promise<HttpResponse> {
  const request = newRequest("DELETE", storePath(keyOf(call)));
  const done = await writeIf(call, request, server, () => execute(call, request, server)).catch(
    (error: unknown) => writeMoved(call, request, server, error),
  );
  return deleteResponse(call, done.modifiedIndex);
}

function deleteResponse(call: RouteCall, index: number): HttpResponse {
  return { status: 204, headers: call.headers([], index), body: null };
}

async function decodeValue(request: Request, latin1: string): Promise<void> {
  if (latin1.length > SLICE_UNITS) await nextIteration(); // this iteration has already copied the body twice
  const bytes = Buffer.from(latin1, "latin1");
  const isSlow = bytes.length > SLICE_UNITS && !isUtf8(bytes);
  request.val = isSlow ? await runSliced(textInSlices(bytes)) : bytesToText(bytes);
  if (bytes.length > SLICE_UNITS) request.encodedTexts = new Map([[request.val, bytes]]);
}

async function execute(call: RouteCall, request: Request, server: Server): Promise<Written> {
  if (call.isAuthenticated && needsBarrier(server, request, call.request)) await call.confirmAccess();
  const { event } = await server.do(request, call.request);
  assert(event !== null, "a write results in an event");
  return { isCreated: event.prevNode === null, modifiedIndex: event.node.modifiedIndex };
}

/** Executes a PUT as a transaction, because a v2 request cannot name a lease. */
async function attach(
  call: RouteCall,
  { path, val: value, prevExist: exists, prevIndex }: Request,
  lease: string,
  server: Server,
): Promise<Written> {
  let owner = leaseUserOf(call.caller.identity);
  if (owner !== null && server.mode !== "gateway")
    owner = await authorizeAttach(call, server.leases, new Set([lease]));
  const modifiedIndex = Number(prevIndex) || null;
  const check = { path, exists, value: null, modifiedIndex, createdIndex: null };
  const { index, reads, failure } = await server.txn.commit(
    {
      checks: (exists ?? modifiedIndex) === null ? [] : [check],
      reads: [path],
      writes: [{ op: "set", path, value, ttl: 0, lease, owner, recursive: false }],
    },
    call.request,
  );
  if (failure === null) return { isCreated: reads[0] === null, modifiedIndex: index };
  throw typeof failure.reason === "string" ? leaseError(failure.reason, lease, index) : failure.reason;
}
