// Reads an item without transactions. The v2 API returns U+FFFD for bytes that are not UTF-8, so a value with that
// character is either text or corrupted.

import type { Client } from "../../client.ts";
import { EtcdErrorCode, isCode } from "../../errors.ts";
import { readState } from "../../feed/follow.ts";
import type { Node } from "../../wire/schemas.ts";

/** The cause of error 101 if only the index differs. */
const INDEX_MISMATCH = /^\[\d+ != \d+\]$/;

/**
 * Returns the item with its exact value, or null if it is missing.
 *
 * @throws {EtcdError} 605 if the value is not UTF-8 and the server has only the v2 API
 */
export async function exactItem(
  client: Client,
  key: string,
  signal: AbortSignal | undefined,
): Promise<Node | null> {
  const { node } = await readState(client, key, { signal });
  if (!node?.value?.includes("\ufffd")) return node;
  try {
    // This swap always fails, and its error shows whether the stored bytes are those that were read.
    const never = { prevValue: node.value, prevIndex: Number.MAX_SAFE_INTEGER };
    await client.keys.set(key, "", { ...never, ttl: null, idempotent: true, signal });
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.CompareFailed, EtcdErrorCode.KeyNotFound)) throw error;
    if (INDEX_MISMATCH.test(error.etcdCause)) return node;
  }
  return (await client.keys.find(key, { quorum: true, signal }))?.node ?? null;
}
