// Lists the names in a directory for the console. A long list is streamed, because its JSON can exceed the heap.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import type { Listing, StoreEvent } from "@kv/store";
import type { Server } from "../../api/server-api.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { escapedParts } from "../../streams/chunks.ts";
import { valueStart } from "../../streams/node-json.ts";
import { closeRead, walkNodes } from "../../streams/node-walk.ts";
import { textBody, type LocalReads } from "../../streams/read-body.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import { PREVIEW_UNITS } from "./key-reader.ts";

/** Directories with more entries than this get no value previews. */
const PREVIEWS_MAX = 200;

/**
 * Lists child names, with a trailing slash for directories, or null for a file. Small directories include
 * value previews in the same order.
 */
export async function listNames(call: RouteCall, server: Server, reads: LocalReads): Promise<HttpResponse> {
  const key = cleanKey(call.param || "/");
  call.caller.require({ key, isWrite: false, recursive: false });
  if (reads.local.outage() === "unavailable") return call.jsonText(await wholeText(server, key));
  const read = (): StoreEvent | Listing =>
    reads.local.store.read(storePath(key), { recursive: false, sorted: false });
  const source = { caller: clientIdentity(call.request), read, parts: nameParts };
  const { body } = await textBody(reads, source, call.request.signal);
  return { ...call.jsonText(""), body };
}

/** Reads through the server if its local store must not be read. */
async function wholeText(server: Server, key: string): Promise<string> {
  const { event, listing } = await server.do(newRequest("GET", storePath(key)));
  const read = event ?? listing;
  assert(read !== null, "a GET returns an event or a listing");
  try {
    return [...nameParts(read)].join("");
  } finally {
    closeRead(read);
  }
}

function* nameParts(read: StoreEvent | Listing): Generator<string | null, void, void> {
  yield `{"index":${"slices" in read ? read.index : read.etcdIndex},"names":`;
  if (!("slices" in read) && !read.node.dir) {
    yield "null}";
    return;
  }
  yield "[";
  const previews: string[] = [];
  let count = -1; // the first node is the directory itself
  for (const node of walkNodes(read)) {
    if (node === null) yield null;
    if (node === null || ++count === 0) continue;
    yield count === 1 ? '"' : ',"';
    const path = node.keyPieces?.at(-1) ?? node.key;
    yield* escapedParts([path.slice(path.lastIndexOf("/") + 1)]);
    yield node.dir ? '/"' : '"';
    if (count <= PREVIEWS_MAX) previews.push(JSON.stringify(valueStart(node, PREVIEW_UNITS)));
  }
  yield `],"beginnings":${count > PREVIEWS_MAX ? "null" : `[${previews.join(",")}]`}}`;
}
