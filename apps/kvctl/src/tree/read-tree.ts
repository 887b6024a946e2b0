// Reads a subtree at one store index, from a listing if the server offers them. Otherwise it uses the v2 API, which
// shows no leases and replaces bytes that are not UTF-8.

import { ClientError, EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client, Node } from "@kv/client";
import { isQuorumTimeout, isRetryable, isTimeout } from "@kv/client/internal";
import { failure } from "../errors/kvctl-error.ts";
import { walk } from "./walk.ts";

/** The character that the v2 API returns in place of non-UTF-8 bytes. */
export const REPLACEMENT_CHARACTER = "\ufffd";

/** The options with which `keys.get` returns the response of the v2 API as it is. */
export const V2_READ = { hidden: false, preserveBytes: false } as const;

/** Enough attempts to survive one broken connection and one failed backend of a proxy. */
const ATTEMPTS_MAX = 3;

export interface KeyTree {
  /** The file, or the directory's descendants, depth first and sorted. */
  readonly nodes: readonly Node[];
  /** The store index of `nodes`. */
  readonly index: number;
  /** Whether the nodes show leases and exact bytes. */
  readonly isExact: boolean;
  /** Whether the nodes include the names that start with `_`. */
  readonly hasHidden: boolean;
}

export interface ReadTreeOptions {
  /** Whether a member may respond without a quorum. */
  readonly stale: boolean;
  readonly signal: AbortSignal | undefined;
  /** Whether `nodes` starts with the directory itself, which may be older than `index`. Default: false. */
  readonly withRoot?: boolean;
  /** Whether to include the names that start with `_`, if the server lists them. Default: true. */
  readonly hidden?: boolean;
  /** Called after the v2 API was used because a proxy blocks /kv/. Default: the proxy's error is thrown. */
  readonly onBlocked?: (error: Error) => void;
}

/**
 * Returns the whole subtree or throws. It uses the v2 API only if /kv/ is missing or blocked.
 *
 * @throws any error of the client
 */
export async function readTree(client: Client, key: string, options: ReadTreeOptions): Promise<KeyTree> {
  const { signal, onBlocked } = options;
  let blocked: Error | null = null;
  let hasResponded = false;
  const readListing = async (): Promise<KeyTree | null> => {
    const isOffered = await hasListings(client, signal, onBlocked !== undefined);
    hasResponded = true;
    return isOffered ? list(client, key, options) : null;
  };
  try {
    const listed = await repeatRead(readListing);
    if (listed !== null) return listed;
  } catch (error) {
    // A proxy without a backend for /kv/ responds as in an outage, but keeps doing so while /v2 works.
    const mayBeBlocked = !hasResponded && isRetryable(error) && !isTimeout(error);
    if (onBlocked === undefined || !(error instanceof Error) || !(isBlocked(error) || mayBeBlocked))
      throw error;
    blocked = error;
  }
  const tree = await readV2(client, key, options);
  if (isRetryable(blocked) && (await hasListings(client, signal).catch(() => false)))
    return list(client, key, options);
  if (blocked !== null) onBlocked?.(blocked);
  return tree;
}

/** Reports whether the server has listings and read-only transactions. With `isStrict`, a proxy's 404 throws. */
export async function hasListings(
  client: Client,
  signal: AbortSignal | undefined,
  isStrict = false,
): Promise<boolean> {
  const { features } = await (isStrict ? client.strictFeatures({ signal }) : client.features({ signal }));
  return features.includes("list");
}

/** Repeats a read after a temporary error other than a timeout. A listing cannot fail over once it has begun. */
export async function repeatRead<T>(read: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await read();
    } catch (error) {
      if (attempt === ATTEMPTS_MAX || !isRetryable(error) || isTimeout(error) || isQuorumTimeout(error))
        throw error;
    }
  }
}

/** Reports whether the v2 API may have replaced bytes in a node that it returned. */
export function mayBeInexact({ key, value }: Pick<Node, "key" | "value">): boolean {
  return key.includes(REPLACEMENT_CHARACTER) || value?.includes(REPLACEMENT_CHARACTER) === true;
}

async function readV2(
  client: Client,
  key: string,
  { stale, signal, withRoot }: ReadTreeOptions,
): Promise<KeyTree> {
  const { node, etcdIndex } = await client.keys.get(key, {
    ...V2_READ,
    recursive: true,
    sorted: true,
    stale,
    signal,
  });
  return {
    nodes: [...walk(node)].slice(node.dir && withRoot !== true ? 1 : 0),
    index: etcdIndex,
    isExact: false,
    hasHidden: false,
  };
}

async function list(client: Client, key: string, options: ReadTreeOptions): Promise<KeyTree> {
  const { stale, hidden, signal, withRoot = false } = options;
  // A listing has a file itself, but omits a directory.
  const [root] = withRoot ? await client.keys.getMany([key], { stale, signal }) : [];
  const nodes = root?.dir === true ? [root] : [];
  const listing = client.keys.list(key, { recursive: true, hidden, stale, signal });
  for await (const node of listing) nodes.push(node);
  if (root === null) throw failure(`${key} was created while it was read; run the command again`);
  return { nodes, index: listing.index, isExact: true, hasHidden: listing.hasHidden };
}

/** Reports whether a response to a /kv/ request is a permanent rejection that kvd did not send. */
function isBlocked(error: Error): boolean {
  const isForeign =
    error instanceof EtcdError
      ? error.errorCode === null || error.errorCode === EtcdErrorCode.NotImplemented
      : error instanceof ClientError && error.code === "E_BAD_RESPONSE";
  return isForeign && !isRetryable(error);
}
