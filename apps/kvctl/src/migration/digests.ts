// What v2 held when its keys left it, in four bytes for each file. Its index does not tell for sure what was written since: that
// begins anew after a restore, and falls when etcd 3.5 reads the log of 3.4.
//
//   byte 0: 1 if hidden keys are among them, else 0;  then the digests, ascending

import { createHash } from "node:crypto";
import type { MovedNode, NodeMap } from "@kv/gateway/moving";
import { isListed } from "./v2-tree.ts";

const DIGEST_BYTES = 4;

/** They are one value in etcd, and gateways hold requests while they are made. */
const COUNT_MAX = 100_000;

/** Empty when there are too many files. */
export function digestsOf(nodes: NodeMap, { seesAll }: { readonly seesAll: boolean }): Uint8Array {
  const files = [...nodes.values()].filter(({ value }) => value !== null);
  if (files.length > COUNT_MAX) return new Uint8Array();
  const bytes = Buffer.alloc(1 + files.length * DIGEST_BYTES);
  bytes[0] = seesAll ? 1 : 0;
  for (const [i, digest] of Uint32Array.from(files, digestOf).toSorted().entries())
    bytes.writeUInt32BE(digest, 1 + i * DIGEST_BYTES);
  return bytes;
}

/** Whether v2 did not have this file with this value; false where the digests do not tell. */
export function isMissingIn(digests: Uint8Array, file: MovedNode): boolean {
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

/** Bytes that are no text count as U+FFFD, as in a listing. */
function digestOf({ path, value }: MovedNode): number {
  return createHash("sha256").update(`${path.length} ${path}${value}`).digest().readUInt32BE();
}
