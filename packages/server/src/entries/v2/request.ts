// The request record that is proposed, replicated and applied for every write. It is encoded as etcd's
// `Request` by request-codec.ts.

import type { BinaryValue } from "@kv/store/internal";
import type { OnceTag } from "../once/once-tag.ts";

/**
 * An unsigned 64-bit integer: a number if it is a safe integer, otherwise a bigint. Compare with `===` and
 * `<`, and format with a template literal.
 */
export type Uint64 = number | bigint;

/** Request methods. `QGET` is a quorum read, and `SYNC` carries the leader's clock. */
export const REQUEST_METHODS = ["GET", "QGET", "HEAD", "PUT", "POST", "DELETE", "SYNC"] as const;
/** One of `REQUEST_METHODS`. */
export type RequestMethod = (typeof REQUEST_METHODS)[number];

/** The namespace of client keys in the store. */
export const KEYS_NAMESPACE = "/1";

/** The store path of the cluster version. */
export const VERSION_PATH = "/0/version";

/** The path of a SYNC entry that asks every member to hash its state. Its time is 0, so no key expires. */
export const HASH_PATH = "/kv/hash";

/**
 * A request to the store. String fields represent invalid UTF-8 bytes as lone surrogates (see `bytesToText`
 * in @kv/store), so any byte string round-trips.
 */
export interface Request {
  /** The unsigned halves of the 64-bit ID. 0 until the server proposes the request. */
  idHigh: number;
  idLow: number;
  method: RequestMethod;
  /**
   * Store path including the namespace, such as `/1/foo`. Sanitize untrusted input: `..` can escape to member
   * and user data.
   */
  path: string;
  val: string;
  dir: boolean;
  prevValue: string;
  prevIndex: Uint64;
  /** null if unset. */
  prevExist: boolean | null;
  /** Expiration time in Unix nanoseconds, or 0n for none. */
  expiration: bigint;
  wait: boolean;
  since: Uint64;
  recursive: boolean;
  sorted: boolean;
  quorum: boolean;
  /** The leader's clock in Unix nanoseconds for SYNC, otherwise 0n. */
  time: bigint;
  stream: boolean;
  /** null if unset, in which case the field is not encoded. */
  refresh: boolean | null;
  /** The milliseconds by which a SYNC advances the lease clock. Set only in decoded entries. */
  leaseTickMs?: number;
  /** Already encoded bytes of very long strings in this request. */
  encodedTexts?: ReadonlyMap<string, Uint8Array>;
  /**
   * The bytes of a very long `val` that is not UTF-8. Set only in decoded entries, whose `val` is then a getter.
   *
   * @internal
   */
  binaryVal?: BinaryValue;
  /**
   * The memory cost of a very long value, if it was computed in advance.
   *
   * @internal
   */
  measured?: { readonly val: string; readonly costBytes: number };
  /** Set if the request belongs to a write with an ID. @internal */
  once?: OnceTag;
}

/** Creates a request with all other fields at their zero values. */
export function newRequest(method: RequestMethod, path: string): Request {
  return {
    idHigh: 0,
    idLow: 0,
    method,
    path,
    val: "",
    dir: false,
    prevValue: "",
    prevIndex: 0,
    prevExist: null,
    expiration: 0n,
    wait: false,
    since: 0,
    recursive: false,
    sorted: false,
    quorum: false,
    time: 0n,
    stream: false,
    refresh: null,
  };
}

/** Returns the store operation of a PUT. */
export function putKindOf(request: Request): "create" | "compareAndSwap" | "update" | "set" {
  if (request.prevExist === false) return "create";
  if (request.prevIndex !== 0 || request.prevValue !== "") return "compareAndSwap";
  return request.prevExist === true ? "update" : "set";
}

/** Returns the store path of a clean key. */
export function storePath(key: string): string {
  return key === "/" ? KEYS_NAMESPACE : KEYS_NAMESPACE + key;
}
