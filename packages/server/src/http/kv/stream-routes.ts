// GET /kv/watch. It authorizes the request; the body comes from ../../streams.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import type { CloseReason } from "../../streams/frames.ts";
import { hiddenThrough } from "../../api/compaction-floor.ts";
import type { Server } from "../../api/server-api.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { StreamHub } from "../../streams/stream-hub.ts";
import { streamHeaders, type RouteCall } from "../routing/route-call.ts";
import type { Caller } from "../call/caller.ts";
import { base64, cleanKey, storePath } from "../routing/coding.ts";
import { listRoute } from "./list.ts";
import { flag, hiddenFlag, integer, invalidField, recursiveFlag, repeated } from "../routing/params.ts";
import { route, type RouteDeps, type Route } from "../routing/route.ts";

const WATCH_KEYS_MAX = 64;

const EVENT_STREAM = streamHeaders("text/event-stream");

const watchQuery = z.strictObject({
  key: repeated(z.string()).describe(`Up to ${WATCH_KEYS_MAX} keys, which need not exist.`),
  keyBase64: repeated(base64),
  recursive: recursiveFlag,
  hidden: hiddenFlag,
  initial: flag.describe("Send the whole state at the start and instead of each gap."),
  from: integer.default(0).describe("The first index to send. Default: the next one."),
});

/** Creates the routes of watch streams and listings. */
export function streamRoutes(
  { server, shutdown, streamMetrics: metrics }: RouteDeps,
  reads: LocalReads,
): Route[] {
  const deps = { ...reads, clusterId: server.clusterId, metrics };
  const hub = new StreamHub(deps);
  shutdown?.addEventListener("abort", () => hub.stop(), { once: true });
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
      handle: (call, { query }) => watch(call, query, hub, server),
    }),
    listRoute(server, deps),
  ];
}

function watch(
  call: RouteCall,
  query: z.infer<typeof watchQuery>,
  hub: StreamHub,
  server: Server,
): HttpResponse {
  const { key, keyBase64, recursive, hidden, initial, from } = query;
  const count = key.length + keyBase64.length;
  if (count === 0) throw invalidField("expected at least one key");
  if (count > WATCH_KEYS_MAX)
    throw new KvError(KvErrorCode.LimitExceeded, `more than ${WATCH_KEYS_MAX} keys`);
  const keys = [...key, ...keyBase64].map(cleanKey);
  call.authorize((caller) => requireRead(caller, keys, recursive));
  const authorize = (): Promise<CloseReason | null> => call.authenticate().then(() => null, reasonOf);
  const lastEventId = call.request.header("last-event-id") ?? "";
  const body = hub.open(
    { paths: keys.map(storePath), recursive, hidden },
    {
      from,
      lastEventId,
      initial,
      hiddenThrough: hiddenThrough(server, call.caller.identity),
      authorize,
      caller: clientIdentity(call.request),
    },
  );
  return { status: 200, headers: call.headers(EVENT_STREAM, call.store.index), body };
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
