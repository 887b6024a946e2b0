// Serves GET /kv/targets/DIR: the `host:port` values below a directory, in the format of Prometheus's HTTP service
// discovery.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import { EtcdError, type Listing, type StoreEvent } from "@kv/store";
import { z } from "zod";
import { checkReadable } from "../../api/local-state.ts";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { quotedParts } from "../../streams/chunks.ts";
import { keyNames, keyPieces } from "../../streams/key-pieces.ts";
import { closeRead, walkNodes } from "../../streams/node-walk.ts";
import { textBody, type LocalReads } from "../../streams/read-body.ts";
import { addressOf } from "./address.ts";
import { streamHeaders, type RouteCall } from "../routing/route-call.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import { staleFlag } from "../routing/params.ts";
import { route, type Route } from "../routing/route.ts";

const HEADERS: HttpHeaders = streamHeaders("application/json");

const ALL = { after: null, count: Number.POSITIVE_INFINITY, lazy: true };

/** Creates the route of Prometheus targets. */
export function targetRoutes(reads: LocalReads): Route[] {
  return [
    route({
      method: "GET",
      path: "/kv/targets/*",
      id: "listTargets",
      summary: "List the host:port values below a directory for Prometheus",
      feature: "targets",
      access: "caller",
      audit: null,
      query: z.strictObject({ stale: staleFlag }),
      responses: () => ({
        200: z.array(z.object({ targets: z.array(z.string()), labels: z.record(z.string(), z.string()) })),
      }),
      handle: (call, { query }) => targets(call, query.stale, reads),
    }),
  ];
}

async function targets(call: RouteCall, stale: boolean, reads: LocalReads): Promise<HttpResponse> {
  const key = cleanKey(call.param || "/");
  const { store } = reads.local;
  await call.prepareRead(stale, (caller) => caller.require({ key, isWrite: false, recursive: true }));
  checkReadable(reads.local);
  const read = (): StoreEvent | Listing => store.read(storePath(key), { recursive: true, sorted: true }, ALL);
  let skippedCount = 0;
  function* parts(listing: StoreEvent | Listing): Generator<string | null, void, void> {
    // The count is a header, so it takes a pass of its own over the same index.
    const counted = read();
    skippedCount = 0;
    try {
      for (const node of walkNodes(counted)) {
        if (node === null) yield null;
        else if (node.value !== null && addressOf(node.value) === null) skippedCount++;
      }
    } finally {
      closeRead(counted);
    }
    yield* groupParts(listing);
  }
  const source = { caller: clientIdentity(call.request), read, parts };
  const { index, body } = await textBody(reads, source, call.request.signal).catch((error) => {
    if (!(error instanceof EtcdError)) throw error;
    skippedCount = 0; // the directory does not exist, or no longer does
    return { index: error.index, body: "[]\n" };
  });
  const headers = call.headers([...HEADERS, ["X-Kv-Skipped-Values", String(skippedCount)]], index);
  return { status: 200, headers, body };
}

/** Yields one group per target, because each has its own labels. */
function* groupParts(read: StoreEvent | Listing): Generator<string | null, void, void> {
  yield "[";
  let separator = "";
  for (const node of walkNodes(read)) {
    if (node === null) yield null;
    const address = addressOf(node?.value ?? "");
    if (node === null || address === null) continue;
    const start = `${separator}{"targets":[${JSON.stringify(address)}],"labels":{"__meta_kv_key":`;
    yield* quotedParts(start, keyPieces(node, KEYS_NAMESPACE.length));
    const names = keyNames(node);
    yield* quotedParts(',"__meta_kv_parent":', names.length > 3 ? names.slice(-2, -1) : []); // the root has no name
    yield "}}";
    separator = ",";
  }
  yield "]\n";
}
