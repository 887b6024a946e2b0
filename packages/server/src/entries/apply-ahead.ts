// The writes that wait for a member's own WAL. A start reads the members and the cluster version from that WAL, and
// authorizes local reads with the accounts in it.

import { isAccountPath } from "./auth-paths.ts";
import { VERSION_PATH } from "./v2/request.ts";

/** Whether a write to this store path may be applied before it is saved. */
export function mayWriteAhead(path: string): boolean {
  return path !== VERSION_PATH && !path.startsWith("/0/members/") && !isAccountPath(path);
}

/** Returns false only if `mayWriteAhead` holds for every path in an entry. This is much cheaper than decoding it. */
export function mentionsInternalPath(data: Uint8Array): boolean {
  const bytes = Buffer.from(data.buffer, data.byteOffset, data.length);
  return bytes.includes("/2") || bytes.includes("/0/");
}
