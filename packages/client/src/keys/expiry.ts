// Keeps an update from silently making its key permanent.
//
// A v2 write always replaces the key's TTL and lease. An update that does not name the new expiry therefore reads the
// key first, and writes only if the key still has the modifiedIndex of that read. A change of the expiry changes that
// index too.

import { ClientError, EtcdErrorCode, isCode } from "../errors.ts";
import type { RequestOptions } from "../transport/api-request.ts";
import { base64 } from "../wire/percent-encoding.ts";
import type { Node } from "../wire/schemas.ts";
import type { KeyResult, SetOptions } from "./options.ts";

/** 136 years. A server stores the expiration in 64-bit nanoseconds, and deletes a key at once if that overflows. */
const TTL_MAX_SECONDS = 2 ** 32 - 1;

/** The options of a write whose expiry is decided. */
export interface ResolvedOptions extends SetOptions {
  readonly ttl?: number | null | undefined;
  /** The latest expiration, which keeps a rounded `ttl` from extending the key's life. Only kvd applies it. */
  readonly expiresBy?: string | undefined;
}

type Expiry = Pick<ResolvedOptions, "lease" | "expiresBy"> & { readonly ttl: number | null };

/** The reads of the keys API. */
interface Reader {
  getMany(keys: string[], options: RequestOptions & { stale: false }): Promise<readonly (Node | null)[]>;
  find(
    key: string,
    options: RequestOptions & { stale: false; preserveBytes: false },
  ): Promise<KeyResult | null>;
}

/**
 * Returns a TTL to send, or undefined for none.
 *
 * @throws {ClientError} E_CONFIG for a TTL with which the server would delete the key immediately
 */
export function sentTtl(key: string, ttl: number | string | null | undefined): number | undefined {
  if (ttl === undefined || ttl === null) return undefined;
  if (ttl === "keep")
    throw new ClientError("E_CONFIG", 'ttl: "keep" applies only to an update of a file, without a lease', {
      key,
    });
  const seconds = Number(ttl); // Untyped code may pass the seconds as text.
  if (Number.isInteger(seconds) && seconds >= 1 && seconds <= TTL_MAX_SECONDS) return seconds;
  const message = `ttl must be a whole number of seconds from 1 to ${TTL_MAX_SECONDS}, or null for no expiry, got ${ttl}`;
  throw new ClientError("E_CONFIG", message, { key });
}

/** Returns whether a write changes an existing file, and its new expiry depends on the current one. */
export function needsCurrentExpiry(options: SetOptions): boolean {
  const { ttl, lease = null, dir, refresh, prevExist, prevValue, prevIndex } = options;
  if (lease !== null || dir === true || refresh === true) return false;
  const isUpdate = prevExist === true || (prevValue ?? prevIndex) !== undefined;
  return isUpdate && (ttl === undefined || ttl === "keep");
}

/**
 * Calls `write` with the key's current expiry, and again if another write comes between the read and the write.
 *
 * @throws {ClientError} E_HAS_EXPIRY if the key has a TTL or a lease, and `options.ttl` is not "keep"
 */
export async function updateWithExpiry(
  reader: Reader,
  key: string,
  options: SetOptions,
  write: (options: ResolvedOptions) => Promise<KeyResult>,
): Promise<KeyResult> {
  const { prevValue, prevIndex, signal, timeoutMs } = options;
  for (let conflict: { error: unknown; index: number } | null = null; ;) {
    const node = await readWithLease(reader, key, { signal, timeoutMs });
    const isDoomed = node !== null && failsCondition(node, options);
    // The earlier error lists any attempts, one of which may have written the current value.
    if (conflict !== null && (isDoomed || conflict.index === node?.modifiedIndex)) throw conflict.error;
    // The server rejects the write to a missing key or a directory, and words the error.
    const isRejected = node === null || node.dir || isDoomed;
    const expiry = isRejected ? { ttl: null } : expiryOf(node, key, options.ttl === "keep");
    const index: number = node?.dir === false ? node.modifiedIndex : Number.MAX_SAFE_INTEGER;
    try {
      const result = await write({ ...options, ...expiry, prevIndex: prevIndex ?? index });
      return (prevValue ?? prevIndex) === undefined ? { ...result, action: "update" } : result;
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.CompareFailed) || prevIndex !== undefined || isDoomed) throw error;
      conflict = { error, index };
    }
  }
}

/** Reads a key linearizably. A v2 read does not show leases, but a server without transactions has none. */
export async function readWithLease(
  reader: Reader,
  key: string,
  limits: RequestOptions,
): Promise<Node | null> {
  const options = { ...limits, stale: false, precedesWrite: true } as const;
  try {
    const [node = null] = await reader.getMany([key], options).catch(async (error: unknown) => {
      if (!isCode(error, EtcdErrorCode.NotImplemented)) throw error;
      return [(await reader.find(key, { ...options, preserveBytes: false }))?.node];
    });
    return node;
  } catch (error) {
    if (isCode(error, EtcdErrorCode.Unauthorized))
      error.hint = "an update needs read permission, unless it has a lease, or a ttl in seconds or null";
    throw error;
  }
}

/**
 * Returns the expiry with which an update keeps that of `node`.
 *
 * @throws {ClientError} E_HAS_EXPIRY if the node has one, and `keeps` is false
 */
export function expiryOf(node: Node, key: string, keeps: boolean): Expiry {
  if (node.expiration === null && node.lease === undefined) return { ttl: null };
  if (!keeps) {
    const problem = `${key} has a ${node.lease === undefined ? "TTL" : "lease"}, which the update would remove`;
    throw new ClientError("E_HAS_EXPIRY", `${problem}; pass ttl: "keep", seconds or null, or a lease`, {
      key,
    });
  }
  if (node.lease !== undefined) return { ttl: null, lease: node.lease };
  // A key that has expired, but is not deleted yet, has no positive `ttl`.
  return { ttl: Math.max(1, node.ttl ?? 1), expiresBy: node.expiration ?? undefined };
}

/** Returns whether a file certainly fails the caller's condition. A v2 read returns U+FFFD for unknown bytes. */
function failsCondition({ value, modifiedIndex }: Node, { prevValue, prevIndex }: SetOptions): boolean {
  if (prevIndex !== undefined) return prevIndex < modifiedIndex;
  if (prevValue === undefined || value === null || value.includes("\uFFFD")) return false;
  return base64(value) !== base64(prevValue);
}
