// Completes a v2 read with a listing. The v2 API omits the names that start with `_`, and replaces the bytes that are
// not UTF-8 with U+FFFD.

import { ClientError, EtcdError, EtcdErrorCode, isCode } from "../errors.ts";
import type { Listing } from "../kv/listing.ts";
import { isBlocked, isRetryable } from "../retry.ts";
import { cleanKey } from "../wire/percent-encoding.ts";
import type { Node } from "../wire/schemas.ts";
import type { GetOptions, KeyResult } from "./options.ts";

/** The two ways to read one key. */
interface Sources {
  readonly v2: () => Promise<KeyResult>;
  readonly listing: () => Listing;
  /** Resolves with whether the server has listings, or with null if that is unknown. */
  readonly hasListings: () => Promise<boolean | null>;
  readonly endpoint: () => string;
}

/** See {@link Keys.get}. A file of text costs one request. */
export async function readExact(key: string, options: GetOptions, sources: Sources): Promise<KeyResult> {
  const { recursive = false, hidden = true, preserveBytes = true } = options;
  const isInexact = ({ node }: KeyResult): boolean => preserveBytes && mayHaveLostBytes(node);
  // A subtree may be large, so avoid reading it twice.
  let v2 = recursive && hidden && (await sources.hasListings()) === true ? null : await sources.v2();
  const mayLackKeys = v2 === null || (hidden && v2.node.dir);
  if (v2 !== null && !mayLackKeys && !isInexact(v2)) return v2;
  const hasListings = await sources.hasListings();
  if (v2 !== null && hasListings === false && !isInexact(v2)) return v2;
  const listing = sources.listing();
  const nodes = await collect(listing).catch((error: unknown) => {
    if (isUnsupported(error)) return null;
    if (hasListings !== null || !isRetryable(error)) throw error;
    // Feature detection has failed too. If v2 still works, a proxy has no backend for /kv/.
    v2 = null;
    return null;
  });
  if (nodes === null) {
    v2 ??= await sources.v2();
    if (isInexact(v2)) throw lostBytesError(key, sources.endpoint(), v2.etcdIndex);
    return v2;
  }
  const hasRoot = nodes[0] !== undefined && depthOf(nodes[0].key) === depthOf(cleanKey(key));
  const root = hasRoot
    ? nodes.shift()!
    : { ...(v2 ?? (await sources.v2())).node, key: cleanKey(key), value: null, dir: true };
  return { action: "get", node: treeOf(root, nodes), prevNode: null, etcdIndex: listing.index };
}

/** Returns whether a tree from the v2 API contains U+FFFD, with which that API replaces invalid UTF-8. */
export function mayHaveLostBytes(root: Node): boolean {
  const pending = [root];
  for (let node = pending.pop(); node !== undefined; node = pending.pop()) {
    if (node.key.includes("\ufffd") || node.value?.includes("\ufffd") === true) return true;
    for (const child of node.nodes ?? []) pending.push(child);
  }
  return false;
}

/** Returns error 605 for a v2 response that {@link mayHaveLostBytes}, if no other API is available. */
export function lostBytesError(key: string, endpoint: string, index: number): EtcdError {
  const error = new EtcdError({
    errorCode: EtcdErrorCode.NotImplemented,
    status: 501,
    message: "Not implemented",
    etcdCause: `${key} may contain non-UTF-8 bytes, which the v2 API cannot return`,
    index,
    endpoint,
    attempts: [],
    key,
  });
  error.hint = "to accept U+FFFD in their place, pass preserveBytes: false";
  return error;
}

/** Returns whether the server has no listings, or a proxy denies them. */
function isUnsupported(error: unknown): boolean {
  const isForeign = error instanceof ClientError || (error instanceof EtcdError && error.errorCode === null);
  return isCode(error, EtcdErrorCode.NotImplemented) || (isForeign && isBlocked(error));
}

async function collect(listing: Listing): Promise<Node[]> {
  const nodes: Node[] = [];
  for await (const node of listing) nodes.push(node);
  return nodes;
}

function depthOf(key: string): number {
  return key.split("/").length;
}

type Branch = Omit<Node, "nodes"> & { nodes: Node[] | null };

function branchOf({ lease: _lease, ...node }: Node): Branch {
  return { ...node, nodes: null };
}

/** Nests a depth-first listing below `root`, in the form of the v2 API. */
function treeOf(root: Node, descendants: readonly Node[]): Node {
  const top = branchOf(root);
  const directories = new Map<string, Branch>();
  for (const node of descendants) {
    const branch = branchOf(node);
    const parent = directories.get(node.key.slice(0, node.key.lastIndexOf("/"))) ?? top;
    (parent.nodes ??= []).push(branch);
    if (node.dir) directories.set(node.key, branch);
  }
  return top;
}
