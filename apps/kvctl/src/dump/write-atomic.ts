// Writes entries in one transaction, for `import --atomic` and for each batch of a large import.

import type { Client, CommitOptions } from "@kv/client";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Entry } from "./format.ts";
import { parentsOf, trimSlashes } from "../tree/key-path.ts";

/**
 * Checks that a transaction can express the entries. It writes only files, which create their directories.
 *
 * @throws {KvctlError} E_ARGUMENT for an empty directory or a directory with a TTL
 */
export function checkAtomic(entries: readonly Entry[]): void {
  const filled = new Set(
    entries.flatMap(({ key, value }) => (value === null ? [] : ["", ...parentsOf(key)])),
  );
  for (const { key, value, ttl } of entries) {
    if (value !== null || (ttl === null && filled.has(trimSlashes(key)))) continue;
    const problem = ttl === null ? "is empty" : "has a TTL";
    throw argumentError(`--atomic cannot import the directory ${key || "/"}, which ${problem}`);
  }
}

/**
 * Writes all files under `root` or none, and returns the store index. The server enforces the size limits.
 *
 * @throws any error of the client
 */
export async function writeAtomically(
  client: Client,
  entries: readonly Entry[],
  { root, ...options }: { readonly root: string } & CommitOptions,
): Promise<number> {
  const txn = client.txn();
  for (const { key, value, ttl } of entries) {
    if (value !== null) txn.set(trimSlashes(root) + key, value, { ttl: ttl ?? undefined });
  }
  return (await txn.commit(options)).index;
}
