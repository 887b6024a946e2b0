// GET /kv/watch and GET /kv/list. They authorize the request; the bodies come from ../../streams.

import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import { KvError, KvErrorCode } from "../../kv-error.ts";
import type { CloseReason } from "../../streams/frames.ts";
import { ListingBody } from "../../streams/listing-body.ts";
import { ListingSlots } from "../../streams/listing-slots.ts";
import type { LocalState } from "../../streams/local-state.ts";
import { StreamMetrics } from "../../streams/metrics.ts";
import { findChange } from "../../streams/unchanged.ts";
import { StreamHub } from "../../streams/stream-hub.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { clusterIdHeader } from "../responses.ts";
import type { KvCall } from "./call.ts";
import type { Caller } from "./caller.ts";
import { base64, cleanKey, storePath } from "./coding.ts";
import { enabledFlag, flag, integer, invalidField, repeated, staleFlag } from "./params.ts";
import { route, type KvDeps, type Route } from "./route.ts";

const WATCH_KEYS_MAX = 64;

const recursiveFlag = flag.describe("Include all descendants, except hidden ones.");

const watchQuery = z.strictObject({
  key: repeated(z.string()).describe(`Up to ${WATCH_KEYS_MAX} keys, which need not exist.`),
  keyBase64: repeated(base64),
  recursive: recursiveFlag,
  initial: flag.describe("Send the whole state at the start and instead of each gap."),
  from: integer.default(0).describe("The first index to send. Default: the next one."),
});

const listQuery = z.strictObject({
  recursive: recursiveFlag,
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

interface StreamDeps {
  readonly local: LocalState;
  readonly clusterId: string;
  readonly slots: ListingSlots;
}

/** Creates the routes of watch streams and listings, which share the listing slots. */
export function streamRoutes({
  server,
  shutdown,
  streamMetrics: metrics = new StreamMetrics(),
}: KvDeps): Route[] {
  const { localState: local, clusterId } = server;
  const deps = local && { local, clusterId, metrics, slots: new ListingSlots(local.clock, metrics) };
  const hub = deps && new StreamHub(deps);
  shutdown?.addEventListener("abort", () => hub?.stop(), { once: true });
  return [
    route({
      method: "GET",
      path: "/kv/watch",
      id: "watchKeys",
      summary: "Stream changes",
      feature: "watch",
      access: "caller",
      audit: null,
      query: watchQuery,
      headers: { "Last-Event-ID": z.string().describe("Resume after this event. Overrides from.") },
      responses: () => ({
        200: ["text/event-stream", "Events named changes, progress, gap, reset, nodes and closed."],
      }),
      handle: deps && hub ? (call, { query }) => watch(call, query, hub, deps) : null,
    }),
    route({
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
      handle: deps ? (call, { query }) => list(call, query, deps) : null,
    }),
  ];
}

function watch(
  call: KvCall,
  query: z.infer<typeof watchQuery>,
  hub: StreamHub,
  { local, clusterId }: StreamDeps,
): HttpResponse {
  const { key, keyBase64, recursive, initial, from } = query;
  const count = key.length + keyBase64.length;
  if (count === 0) throw invalidField("expected at least one key");
  if (count > WATCH_KEYS_MAX)
    throw new KvError(KvErrorCode.LimitExceeded, `more than ${WATCH_KEYS_MAX} keys`);
  const keys = [...key, ...keyBase64].map(cleanKey);
  requireRead(call.caller, keys, recursive);
  const authorize = (): Promise<CloseReason | null> =>
    call
      .authenticate()
      .then((caller) => requireRead(caller, keys, recursive))
      .then(() => null, reasonOf);
  const lastEventId = call.request.header("last-event-id") ?? "";
  const body = hub.open({ paths: keys.map(storePath), recursive }, { from, lastEventId, initial, authorize });
  return { status: 200, headers: streamHeaders("text/event-stream", clusterId, local.store.index), body };
}

async function list(
  call: KvCall,
  query: z.infer<typeof listQuery>,
  { local, clusterId, slots }: StreamDeps,
): Promise<HttpResponse> {
  const { recursive, stale, values, limit, unchangedSince: since, ...position } = query;
  const key = cleanKey(call.param || "/");
  const path = storePath(key);
  const after = afterOf(position.after, position.afterBase64);
  const body = new ListingBody(slots, { path, recursive, after, limit, values });
  const { store } = local;
  const mayBeStale = stale && (since ?? 0) <= store.index;
  await call.prepareRead(mayBeStale, (caller) => caller.require({ key, isWrite: false, recursive }));
  if (local.outage() === "unavailable")
    throw new KvError(KvErrorCode.Unsupported, "the keys are on another server");
  const requireUnchanged = async (through: number): Promise<void> => {
    const change =
      since === undefined ? null : await runSliced(findChange(store, { path, recursive, since, through }));
    if (change !== null) throw new KvError(KvErrorCode.DirectoryChanged, change, through);
  };
  try {
    const index = await body.open(store, call.request.signal).catch(async (error: unknown) => {
      // If the directory was removed between pages, that is a change and not a mistyped key.
      if (error instanceof EtcdError) await requireUnchanged(error.index);
      throw error;
    });
    await requireUnchanged(index);
    return { status: 200, headers: streamHeaders("application/x-ndjson", clusterId, index), body };
  } catch (error) {
    await body.return();
    throw error;
  }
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

function requireRead(caller: Caller, keys: readonly string[], recursive: boolean): void {
  for (const key of keys) caller.require({ key, isWrite: false, recursive });
}

/** If the permissions cannot be checked, the stream closes too, and the client's next request gets the error. */
function reasonOf(error: unknown): CloseReason {
  return error instanceof EtcdError && error.errorCode === ErrorCode.Unauthorized
    ? "unauthorized"
    : "unavailable";
}

function streamHeaders(type: string, clusterId: string, index: number): HttpHeaders {
  return [
    ["Content-Type", type],
    ["Cache-Control", "no-store"],
    ["X-Accel-Buffering", "no"],
    clusterIdHeader(clusterId),
    ["X-Etcd-Index", String(index)],
  ];
}
