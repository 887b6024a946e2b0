// The entry kind of etcd's v2 requests. Hot path.

import { formatTimestamp } from "@kv/store";
import type { EntryKind } from "../entry-kind.ts";
import { decodeRequest, encodeRequest } from "./request-codec.ts";
import type { Request } from "./request.ts";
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
  // Cluster writes are small and essential. Auth writes are exempt so that a client that fills the memory can
  // have its permissions revoked.
  isBudgeted: ({ method, path }) =>
    (method === "PUT" || method === "POST") && !isClusterMetadata(path) && !path.startsWith("/2"),
  describe: ({ method, path, val, expiration }) => ({
    method,
    path,
    valueBytes: Buffer.byteLength(val),
    expiration: expiration === 0n ? null : formatTimestamp(expiration),
  }),
};

/** Whether a store path is internal to the cluster, such as a member's attributes. */
export function isClusterMetadata(path: string): boolean {
  return path.startsWith("/0/");
}
