// The entry kind of etcd's v2 requests.

import { formatTimestamp } from "@kv/store/internal";
import { mayWriteAhead, mentionsInternalPath } from "../apply-ahead.ts";
import { changeOf, type Change } from "../changes.ts";
import type { EntryKind } from "../entry-kind.ts";
import { guardPut } from "./guarded-put.ts";
import { decodeRequest, encodeRequest } from "./request-codec.ts";
import { putKindOf, type Request } from "./request.ts";
import { validateRequest } from "./validate-request.ts";

/** Takes every entry that no other kind matches, because only decoding can distinguish v2 from v3. */
export const V2_KIND: EntryKind<Request> = {
  level: 0,
  matches: () => true,
  encode: encodeRequest,
  decode: decodeRequest,
  prepare: validateRequest,
  adjustTimes(request, clock) {
    if (request.expiration !== 0n) request.expiration = clock.adjustForClockSkew(request.expiration);
  },
  mayApplyAhead(data) {
    const request = mentionsInternalPath(data) ? decodeRequest(data) : null;
    return request === null || request.method === "QGET" || mayWriteAhead(request.path);
  },
  // Cluster writes are small and essential. Auth writes are exempt so that a client that fills the memory can
  // have its permissions revoked.
  isBudgeted: ({ method, path }) =>
    (method === "PUT" || method === "POST") && !isClusterMetadata(path) && !path.startsWith("/2"),
  branchesOf: (request) => [{ changes: changesOf(request) }],
  grantOwnersOf: () => [],
  guard: guardPut,
  describe: ({ method, path, val, expiration }) => ({
    method,
    path,
    valueBytes: Buffer.byteLength(val),
    expiration: expiration === 0n ? null : formatTimestamp(expiration),
  }),
};

/** A refresh has no changes. */
function changesOf(request: Request): Change[] {
  const { path, val, measured } = request;
  const value = request.dir ? null : val;
  if (request.method === "POST") return [changeOf("append", path, value, measured)];
  const kind = putKindOf(request);
  if (kind !== "create" && request.refresh === true) return [];
  const isUpdate = kind === "update" || kind === "compareAndSwap";
  return [isUpdate ? changeOf("update", path, val, measured) : changeOf("set", path, value, measured)];
}

/** Whether a store path is internal to the cluster, such as a member's attributes. */
export function isClusterMetadata(path: string): boolean {
  return path.startsWith("/0/");
}
