// GET /kv/watch and GET /kv/list. They validate and authorize the request; the bodies come from ../../streams.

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
import { base64, cleanKey, storePath } from "./coding.ts";
import { flag, integer, invalidField, repeated } from "./params.ts";
import type { KvDeps, Route } from "./route.ts";

const WATCH_KEYS_MAX = 64;

const watchQuery = z.strictObject({
  key: repeated(z.string()),
  keyBase64: repeated(base64),
  recursive: flag,
  initial: flag,
  from: integer.default(0),
});

const listQuery = z.strictObject({
  recursive: flag,
  stale: flag,
  values: z.preprocess((text) => text ?? "true", flag),
  limit: integer.refine((limit) => limit > 0, "expected at least 1").default(Number.POSITIVE_INFINITY),
  after: z.string("expected one value").optional(),
  afterBase64: base64.optional(),
  unchangedSince: integer.optional(),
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
    {
      method: "GET",
      path: "/kv/watch",
      feature: "watch",
      handle: hub ? (call) => watch(call, hub, deps) : null,
    },
    { method: "GET", path: "/kv/list/*", feature: "list", handle: deps ? (call) => list(call, deps) : null },
  ];
}

async function watch(call: KvCall, hub: StreamHub, { local, clusterId }: StreamDeps): Promise<HttpResponse> {
  const { key, keyBase64, recursive, initial, from } = call.query(watchQuery);
  const count = key.length + keyBase64.length;
  if (count === 0) throw invalidField("expected at least one key");
  if (count > WATCH_KEYS_MAX)
    throw new KvError(KvErrorCode.LimitExceeded, `more than ${WATCH_KEYS_MAX} keys`);
  const keys = [...key, ...keyBase64].map(cleanKey);
  await requireRead(call, keys, recursive);
  const authorize = (): Promise<CloseReason | null> =>
    requireRead(call, keys, recursive).then(() => null, reasonOf);
  const lastEventId = call.request.header("last-event-id") ?? "";
  const body = hub.open({ paths: keys.map(storePath), recursive }, { from, lastEventId, initial, authorize });
  return { status: 200, headers: streamHeaders("text/event-stream", clusterId, local.store.index), body };
}

async function list(call: KvCall, { local, clusterId, slots }: StreamDeps): Promise<HttpResponse> {
  const { recursive, stale, values, limit, unchangedSince: since, ...position } = call.query(listQuery);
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

async function requireRead(call: KvCall, keys: readonly string[], recursive: boolean): Promise<void> {
  const caller = await call.caller();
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
