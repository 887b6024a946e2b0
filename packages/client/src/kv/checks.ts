// Converts the result of a read to the check that its key has not changed since.

import { ClientError } from "../errors.ts";
import type { KeyResult } from "../keys/options.ts";
import type { CacheChange, CachedFile } from "../recipes/cache.ts";
import type { Node, TypedNode } from "../wire/schemas.ts";
import type { TxnCheck } from "./txn.ts";

/** What a read, a listing, a typed key or a cache returns for one key. */
export type KeyRead = Node | KeyResult | TypedNode<unknown> | CacheChange;

/**
 * Returns the check for a read of `key`, which is null or undefined if the key was missing.
 *
 * @throws {ClientError} E_CONFIG for the contents of a directory, or for anything that is not a read
 */
export function unchanged(key: string, read: KeyRead | CachedFile | null | undefined): TxnCheck {
  if (read === null || read === undefined) return { key, exists: false };
  if (typeof read === "object" && "file" in read) return unchanged(key, read.file);
  const node = typeof read === "object" && "node" in read ? read.node : read;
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
