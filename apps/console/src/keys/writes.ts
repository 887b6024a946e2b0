// Key writes and their undo actions. Value writes are conditional, so the server rejects them if another
// client wrote first.

import { EtcdError, type DeleteOptions } from "@kv/client";
import type { ComponentChildren } from "preact";
import { NOT_RESTORED, ownershipOf } from "../holders/ownership.ts";
import { client, Code, ConsoleError, isCode, messageOf } from "../session/api.ts";
import { offerUndo, notify } from "../parts/notice.ts";
import { hasLostDirectory, LOST_DIRECTORY } from "./directory-ttl.tsx";
import { nameOf } from "./path.ts";
import { readValue } from "./shown.ts";
import { expiryOf, isSameContent, type Expiry, type StoredValue } from "./value.ts";
import { visible } from "../parts/whitespace.ts";

/** A value to write. */
export type Content = string | Uint8Array;

/** Limits retries. A TTL refresh changes a key's index but not its value, so it fails a compare. */
const ATTEMPTS = 5;

/**
 * Runs the conditional write `act`, and retries with the current index and TTL as long as the key still holds
 * the content of `seen`.
 *
 * @throws {EtcdError} with code 101 if the content changed.
 */
export async function whileSame<T>(seen: StoredValue, act: (now: StoredValue) => Promise<T>): Promise<T> {
  let base = seen;
  for (let attempt = 1; ; attempt++) {
    try {
      return await act(base);
    } catch (error) {
      if (!isCode(error, Code.CompareFailed) || attempt === ATTEMPTS) throw error;
      const now = await readValue(seen.key, new AbortController().signal);
      if (now === null || !isSameContent(now, seen)) throw error;
      base = now;
    }
  }
}

/**
 * Replaces a value if its index still matches `base`.
 *
 * @throws {EtcdError} with code 101 if the key changed, or 100 if it was deleted.
 */
export async function replaceValue(base: StoredValue, content: Content, expiry: Expiry): Promise<void> {
  const index = await write(base.key, content, expiry, base);
  const held = typeof content === "string" ? { text: content, bytes: null } : { text: "", bytes: content };
  const saved = { ...base, ...held, modifiedIndex: index };
  // If a client has set a TTL or lease since the save, keep it, because the client relies on it.
  const undone = (now: StoredValue): StoredValue =>
    now === saved || expiryOf(now) === null
      ? base
      : { ...base, expiresAtMs: now.expiresAtMs, lease: now.lease };
  offerUndo(report("Saved", base.key), base.key, () => whileSame(saved, (now) => restore(undone(now), now)));
}

/** @throws {EtcdError} with code 105 if the key exists. */
export async function createValue(key: string, content: Content, expiry: Expiry): Promise<void> {
  const index = await write(key, content, expiry, null);
  offerUndo(report("Created", key), key, () => remove(key, { prevIndex: index }));
}

/** @throws {EtcdError} with code 105 if the key exists. */
export async function createDirectory(key: string, ttl: number | null): Promise<void> {
  await client().keys.mkdir(key, { ttl });
  // Without `recursive`, the server deletes the directory only if it is empty.
  offerUndo(report("Created", key), key, () => remove(key, { dir: true }));
}

/**
 * Deletes a key if it still holds the displayed value.
 * @throws {EtcdError} with code 101 if it changed.
 */
export async function deleteValue(value: StoredValue): Promise<void> {
  const deleted = await whileSame(value, async (now) => {
    await remove(now.key, { prevIndex: now.modifiedIndex });
    return now;
  });
  const text = report("Deleted", value.key);
  if (ownershipOf(value.key, value.text, expiryOf(deleted)) !== null) notify(text);
  else offerUndo(text, value.key, () => restore(deleted, null));
}

/** Deletes a directory recursively. */
export async function deleteDirectory(key: string): Promise<void> {
  await remove(key, { dir: true, recursive: true });
  notify(report("Deleted", key, " and its contents."));
}

/**
 * Writes a value if the key is still `current`, or still missing if that is null.
 *
 * @returns the write's modified index.
 */
async function write(
  key: string,
  value: Content,
  expiry: Expiry,
  current: StoredValue | null,
): Promise<number> {
  if (current === null && ownershipOf(key, value, expiry) !== null) throw new ConsoleError(NOT_RESTORED);
  const { node } = await client().keys.set(key, typeof value === "string" ? value.toWellFormed() : value, {
    ...(current === null ? { prevExist: false } : { prevIndex: current.modifiedIndex }),
    ...(expiry === null || typeof expiry === "number" ? { ttl: expiry } : expiry),
  });
  return node.modifiedIndex;
}

async function remove(key: string, options: DeleteOptions): Promise<void> {
  await client().keys.delete(key, options);
}

/** Writes the previous value back with its lease or remaining TTL, if the key is still `current`. */
async function restore(previous: StoredValue, current: StoredValue | null): Promise<void> {
  const { key, text, bytes, expiresAtMs } = previous;
  if (expiresAtMs !== null && expiresAtMs <= performance.now())
    throw new ConsoleError("Cannot undo: the previous value's TTL has expired.");
  if (current === null && (await hasLostDirectory(key, previous.modifiedIndex)))
    throw new ConsoleError(LOST_DIRECTORY);
  await write(key, bytes ?? text, expiryOf(previous), current);
}

function report(verb: string, key: string, end = "."): ComponentChildren {
  return [`${verb} `, visible(nameOf(key)), end];
}

/** Runs `act`. Returns a user-facing error message, or null on success. */
export async function problemOf(act: () => Promise<void>): Promise<string | null> {
  try {
    await act();
    return null;
  } catch (error) {
    return describeError(error);
  }
}

/** Converts the error of a write to a user-facing message. Rethrows other errors. */
export function describeError(error: unknown): string {
  switch ((error instanceof EtcdError && error.errorCode) || 0) {
    case Code.CompareFailed:
      return "Another client has changed this key. Nothing was written.";
    case Code.KeyExists:
      return "A key with this name already exists.";
    case Code.KeyNotFound:
      return "The key no longer exists.";
    case Code.NotFile:
      return "A directory with this name already exists.";
    case Code.NotDirectory:
      return "A parent of this key is not a directory.";
    case Code.LeaseNotFound:
      return "The key's lease has expired or belongs to another user. Nothing was written.";
    case Code.Unauthorized:
      return "Permission denied.";
    default:
      return messageOf(error);
  }
}
