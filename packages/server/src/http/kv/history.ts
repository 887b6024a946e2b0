// GET /kv/history. It authorizes the request; the body comes from ../../streams.

import { clientIdentity } from "@kv/http/internal/runtime";
import { z } from "zod";
import { hiddenThrough } from "../../api/compaction-floor.ts";
import { checkReadable } from "../../api/local-state.ts";
import { isPermitted, type Identity } from "../../auth/access/identity.ts";
import { covers } from "../../auth/accounts/key-patterns.ts";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { HistoryBody } from "../../streams/history-body.ts";
import type { KeyFilter } from "../../streams/history-records.ts";
import { clientKey } from "../../streams/node-json.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { streamHeaders, type RouteCall } from "../routing/route-call.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import { flag, integer, recursiveFlag } from "../routing/params.ts";
import { route, type RouteDeps, type Route } from "../routing/route.ts";
import type { HttpResponse } from "@kv/rafthttp/http";

const JSON_LINES = streamHeaders("application/x-ndjson");
const NANOS_PER_MS = 1_000_000n;

const historyQuery = z.strictObject({
  recursive: recursiveFlag,
  hidden: flag.describe("Name the hidden keys if the caller is root. Otherwise they are only counted."),
  readable: flag.describe("Omit the keys that the caller may not read, instead of denying the request."),
  from: integer.default(1).describe("The first index to send. Default: the oldest one."),
});

/** Creates the route. */
export function historyRoutes(deps: RouteDeps, reads: LocalReads): Route[] {
  return [
    route({
      method: "GET",
      path: "/kv/history/*",
      id: "getHistory",
      summary: "Get the recent changes of a key or directory, with times and deleted contents",
      feature: "history",
      access: "caller",
      audit: null,
      query: historyQuery,
      responses: () => ({
        200: [
          "application/x-ndjson",
          'The line {"index","startIndex","hidden"}, then lines with a "type" up to "end".',
        ],
      }),
      handle: (call, { query }) => sendHistory(call, query, deps, reads),
    }),
  ];
}

async function sendHistory(
  call: RouteCall,
  { recursive, hidden, readable, from }: z.infer<typeof historyQuery>,
  { server, now }: RouteDeps,
  reads: LocalReads,
): Promise<HttpResponse> {
  const key = cleanKey(call.param || "/");
  const { identity } = await call.prepareRead(false, (caller) =>
    readable ? caller.requireAny("read") : caller.require({ key, isWrite: false, recursive }),
  );
  checkReadable(reads.local);
  const body = new HistoryBody(
    reads,
    {
      path: storePath(key),
      recursive,
      includesHidden: hidden && identity.isRoot,
      ...(readable && !identity.isRoot && { filter: filterOf(identity), writable: writableBy(identity) }),
      from,
      hiddenThrough: hiddenThrough(server, identity),
      nowMs: server.mode === "gateway" ? null : Number(now() / NANOS_PER_MS),
    },
    clientIdentity(call.request),
  );
  return { status: 200, headers: call.headers(JSON_LINES, reads.local.store.index), body };
}

function filterOf(identity: Identity): KeyFilter {
  const includes = (path: string): boolean =>
    isPermitted(identity, { key: clientKey(path), isWrite: false, recursive: false });
  const paths = identity.read.map((pattern) => KEYS_NAMESPACE + pattern);
  return {
    includes,
    leadsInto: (directory) => includes(directory) || paths.some((path) => path.startsWith(`${directory}/`)),
  };
}

/** Returns the patterns of the keys that an identity may both read and write. */
function writableBy({ read, write }: Identity): string[] {
  return [...new Set([...patternsWithin(read, write), ...patternsWithin(write, read)])];
}

function patternsWithin(patterns: readonly string[], outer: readonly string[]): string[] {
  return patterns.filter((pattern) =>
    outer.some((other) => covers(other, pattern.replace(/\*$/, ""), { recursive: pattern.endsWith("*") })),
  );
}
