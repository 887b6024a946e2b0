// The checks of a transaction, and the check that a key has not changed since it was read.

import { ClientError } from "../errors.ts";
import type { Value } from "../wire/percent-encoding.ts";
import type { Node, TypedNode } from "../wire/schemas.ts";

/** Conditions on one key. At least one is required, and all must hold. */
export interface TxnCheck {
  /** The key to check. */
  readonly key: string;
  /** The client prefix under which `key` lies. Default: that of the transaction's client. */
  readonly prefix?: string | undefined;
  /** If true, the key must exist. If false, it must not. */
  readonly exists?: boolean | undefined;
  /** The key must be a file with this value. */
  readonly value?: Value | undefined;
  /** The key must have this modifiedIndex. A directory's does not change with its children. */
  readonly modifiedIndex?: number | undefined;
  /** The key must have this createdIndex. */
  readonly createdIndex?: number | undefined;
}

/** A file in a cache, which does not know its key. */
export interface IndexedFile {
  readonly modifiedIndex: number;
}

/** What a read, a listing, a typed key or a cache's `onChange` returns for one key. */
export type KeyRead =
  | Node
  | TypedNode<unknown>
  | { readonly node: Node }
  | { readonly key: string; readonly file: IndexedFile | null };

/**
 * Returns the check for a read of `key`, which is null or undefined if the key was missing.
 *
 * @throws {ClientError} E_CONFIG for the contents of a directory, or for anything that is not a read
 */
export function unchanged(key: string, read: KeyRead | IndexedFile | null | undefined): TxnCheck {
  if (read === null || read === undefined) return { key, exists: false };
  if (typeof read === "object" && "file" in read) return unchanged(key, read.file);
  const node: Node | TypedNode<unknown> | IndexedFile =
    typeof read === "object" && "node" in read ? read.node : read;
  if (typeof node.modifiedIndex !== "number")
    throw new ClientError("E_CONFIG", "check needs the result of a read after the key", { key });
  // A listed directory stands only for itself. Any other read of a directory has also returned its contents.
  const isListed = node === read && "nodes" in node && node.nodes === null;
  if ("dir" in node && node.dir && !isListed)
    throw new ClientError("E_CONFIG", "cannot check the contents of a directory; check a version key", {
      key,
    });
  return { key, modifiedIndex: node.modifiedIndex };
}

/**
 * Returns a condition as it is, or the check for a read.
 *
 * @throws {ClientError} E_CONFIG if it has no key
 */
export function checkOf(subject: TxnCheck | KeyRead): TxnCheck {
  const isObject = typeof subject === "object" && subject !== null;
  if (isObject && "node" in subject) return unchanged(subject.node.key, subject);
  if (!isObject || typeof subject.key !== "string") {
    const message = "check needs a node or { key, … }; for a read that may find nothing, pass the key first";
    throw new ClientError("E_CONFIG", message);
  }
  const isRead = "dir" in subject || "expiration" in subject || "file" in subject;
  return isRead ? unchanged(subject.key, subject) : subject;
}
