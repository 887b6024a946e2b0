// Records v2's contents at the migration as a four-byte digest per key. The v2 index alone cannot identify
// later writes, because it restarts after a restore and drops when etcd 3.5 replays a 3.4 WAL.
//
//   byte 0: 1 if hidden keys are included, else 0;  then the digests in ascending order

import { createHash } from "node:crypto";
import type { MigrationNode, NodeMap } from "@kv/gateway/internal";
import { isListed } from "./v2-tree.ts";

const DIGEST_BYTES = 4;

/** The digests are stored as one etcd value, and gateways hold requests while they are computed. */
const COUNT_MAX = 100_000;

/** Encodes the digests of all keys, or returns an empty array if there are too many. */
export function digestsOf(
  nodes: NodeMap,
  { includesHidden }: { readonly includesHidden: boolean },
): Uint8Array {
  const files = [...nodes.values()].filter(({ value }) => value !== null);
  if (files.length > COUNT_MAX) return new Uint8Array();
  const bytes = Buffer.alloc(1 + files.length * DIGEST_BYTES);
  bytes[0] = includesHidden ? 1 : 0;
  for (const [i, digest] of Uint32Array.from(files, digestOf).toSorted().entries())
    bytes.writeUInt32BE(digest, 1 + i * DIGEST_BYTES);
  return bytes;
}

/** Reports whether v2 lacked this key and value. Returns false if the digests cannot decide. */
export function isMissingIn(digests: Uint8Array, file: MigrationNode): boolean {
  if (digests.length === 0 || file.value === null || (digests[0] === 0 && !isListed(file.path))) return false;
  const view = new DataView(digests.buffer, digests.byteOffset + 1, digests.length - 1);
  const wanted = digestOf(file);
  let [low, high] = [0, Math.floor(view.byteLength / DIGEST_BYTES)];
  while (low < high) {
    const middle = (low + high) >>> 1;
    const found = view.getUint32(middle * DIGEST_BYTES);
    if (found === wanted) return false;
    if (found < wanted) low = middle + 1;
    else high = middle;
  }
  return true;
}

/** Hashes a key and its value. Non-UTF-8 bytes count as U+FFFD, as in a listing. */
function digestOf({ path, value }: MigrationNode): number {
  return createHash("sha256").update(`${path.length} ${path}${value}`).digest().readUInt32BE();
}
