// GET /kv/list. Small results and cached listings are sent whole. Others are streamed, and need a listing slot.
// Hot path.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpResponse } from "@kv/rafthttp/http";
import { EtcdError, Listing } from "@kv/store";
import { z } from "zod";
import { isPermitted, type Identity } from "../../auth/access/identity.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { chunksOf } from "../../streams/chunks.ts";
import { ListingBody } from "../../streams/listing-body.ts";
import { cacheKey, ListingCache } from "../../streams/listing-cache.ts";
import { copyText, listingParts, pageText, readPage, type ListOptions } from "../../streams/listing-lines.ts";
import { checkReadable, type LocalState } from "../../api/local-state.ts";
import { closeRead } from "../../streams/node-walk.ts";
import { queueHeadText } from "../../streams/queue-head.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { findChange } from "../../streams/unchanged.ts";
import { streamHeaders, type RouteCall } from "../routing/route-call.ts";
import { base64, cleanKey, storePath } from "../routing/coding.ts";
import {
  enabledFlag,
  flag,
  hiddenFlag,
  integer,
  invalidField,
  recursiveFlag,
  staleFlag,
} from "../routing/params.ts";
import { route, type RouteDeps, type Route } from "../routing/route.ts";

/** A page with a higher limit is always streamed. */
const WHOLE_PAGE_LIMIT = 1_000;

const JSON_LINES = streamHeaders("application/x-ndjson");

const listQuery = z.strictObject({
  recursive: recursiveFlag,
  hidden: hiddenFlag,
  self: flag.describe("Start with the directory itself."),
  unclaimed: flag.describe("List the head of the queue in this directory."),
  stale: staleFlag,
  values: enabledFlag.describe("Include the values. Default: true."),
  limit: integer
    .pipe(z.int().positive("expected at least 1"))
    .default(Number.POSITIVE_INFINITY)
    .describe("The maximum number of nodes. Default: all."),
  after: z
    .string("expected one value")
    .optional()
    .describe("Continue after this full key, which need not exist."),
  afterBase64: base64.optional(),
  unchangedSince: integer
    .optional()
    .describe("Return error 603 if the listing has changed after this index."),
});

interface ListDeps extends LocalReads {
  readonly cache: ListingCache;
}

/** Creates the route. */
export function listRoute(server: RouteDeps["server"], shared: LocalReads): Route {
  const deps = {
    ...shared,
    cache: new ListingCache(() => `${server.reloadCount} ${shared.local.store.index}`),
  };
  return route({
    method: "GET",
    path: "/kv/list/*",
    id: "listKeys",
    summary: "List a directory at one index",
    feature: "list",
    access: "caller",
    audit: null,
    query: listQuery,
    responses: () => ({
      200: ["application/x-ndjson", 'The line {"index"}, one Node per line, and {"end","more"}.'],
    }),
    handle: (call, { query }) => list(call, query, deps),
  });
}

async function list(
  call: RouteCall,
  query: z.infer<typeof listQuery>,
  { local, slots, cache }: ListDeps,
): Promise<HttpResponse> {
  const { recursive, self, stale, values, limit, unchangedSince: since } = query;
  const key = cleanKey(call.param || "/");
  const path = storePath(key);
  const after = afterOf(query.after, query.afterBase64);
  const { store } = local;
  const mayBeStale = stale && (since ?? 0) <= store.index;
  const { identity } = await call.prepareRead(mayBeStale, (caller) =>
    caller.require({ key, isWrite: false, recursive }),
  );
  if (query.unclaimed) {
    if (!recursive || values || query.hidden || self || after !== null || since !== undefined)
      throw invalidField(
        "unclaimed: expected recursive=true, values=false, and otherwise only limit or stale",
      );
    checkReadable(local);
    const { index, text } = await queueHeadText(store, path, limit);
    return { status: 200, headers: call.headers(JSON_LINES, index), body: text };
  }
  const hidden = query.hidden && mayReadContents(identity, key);
  const options = { path, recursive, hidden, self, after, limit, values };
  checkReadable(local);
  let body: HttpResponse["body"] = null;
  try {
    let { index } = store;
    let read = readPage(store, options);
    if (!(read instanceof Listing)) {
      if (read.node.dir) body = copyText(index, read, options); // a file may have a large value
    } else if (limit <= WHOLE_PAGE_LIMIT) {
      body = await pageText(index, read, options);
      if (body === null) read = readPage(store, options);
    } else body = cache.find(cacheKey(read, options));
    if (body === null) {
      const stream = new ListingBody(slots, {
        caller: clientIdentity(call.request),
        read: () => readPage(store, options),
        chunks(opened) {
          const chunks = chunksOf(listingParts(store.index, opened, options));
          const id = cacheKey(opened, options);
          return id === null ? chunks : cache.record(id, chunks);
        },
      });
      body = stream;
      index = await stream.open(store, read, call.request.signal);
    } else closeRead(read);
    if (since !== undefined) await requireUnchanged(local, options, since, index);
    return { status: 200, headers: call.headers(JSON_LINES, index), body };
  } catch (error) {
    if (body instanceof ListingBody) await body.return();
    // If the directory was removed between pages, that is a change and not a mistyped key.
    if (since !== undefined && error instanceof EtcdError)
      await requireUnchanged(local, options, since, error.index);
    throw error;
  }
}

/** A permission for only the directory's own key shows its visible children, as in v2, but no hidden ones. */
function mayReadContents(identity: Identity, key: string): boolean {
  return isPermitted(identity, { key: key.endsWith("/") ? key : `${key}/`, isWrite: false, recursive: true });
}

async function requireUnchanged(
  { store }: LocalState,
  { path, recursive, hidden }: ListOptions,
  since: number,
  through: number,
): Promise<void> {
  const change = await runSliced(findChange(store, { path, recursive, hidden, since, through }));
  if (change !== null) throw new KvError(KvErrorCode.DirectoryChanged, change, through);
}

function afterOf(after: string | undefined, afterBase64: string | undefined): string | null {
  if (after !== undefined && afterBase64 !== undefined)
    throw invalidField("expected either after or afterBase64");
  const key = after ?? afterBase64;
  if (key === undefined) return null;
  // A bare name would be compared from the root, and silently select all nodes or none.
  if (!key.startsWith("/")) throw invalidField("after: expected a full key, starting with /");
  return storePath(cleanKey(key));
}
