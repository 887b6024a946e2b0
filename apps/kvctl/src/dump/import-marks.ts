// Joins the writes of an import into one change in the history, so that one `undo` reverts them all. A mark lists writes
// by their indexes, so concurrent imports need no lock and are not confused with each other.

import type { Client } from "@kv/client";
import { CURRENT_RUN, IMPORT_INDEXES_MAX, IMPORT_KEY } from "@kv/server/internal/history";
import type { Session } from "../connection/session.ts";
import { nullOnFailure } from "../errors/format-error.ts";
import { TXN_LIMITS } from "../tree/batches.ts";
import { commonPath, parentOf, rootOf } from "../tree/key-path.ts";
import type { Entry } from "./format.ts";

/** The mark of a killed import expires after this time. */
const MARK_TTL_SECONDS = 60;

/** Joins the write at `index` to the run that is marked in `root`. If the mark cannot be removed, it expires. */
export async function joinToRun(
  { client, signal, root }: Pick<Session, "client" | "signal"> & { readonly root: string },
  index: number,
): Promise<void> {
  const options = { ttl: MARK_TTL_SECONDS, idempotent: true, signal };
  await client.keys.set(root + IMPORT_KEY, `${CURRENT_RUN} ${index}`, options);
  await client.keys.delete(root + IMPORT_KEY, { signal }).catch(nullOnFailure);
}

/** The marks of one import. */
export class ImportMarks {
  /** Why a write could not be joined, or null. The import continues without marks. */
  error: unknown = null;
  readonly #client: Client;
  readonly #root: string;
  /** The mark's key, relative to the root. */
  readonly #key: string;
  #firstIndex: number | undefined;
  /** The later writes that no mark has joined yet. */
  readonly #indexes: number[] = [];
  #unmarkedBytes = 0;
  #isWritten = false;

  constructor(client: Client, root: string, entries: readonly Entry[]) {
    this.#client = client;
    this.#root = rootOf(root);
    this.#key =
      commonPath(entries.map(({ key, value }) => (value === null ? key : parentOf(key)))) + IMPORT_KEY;
  }

  /** Returns a mark that joins the transaction which writes it, or undefined if the caller must call `add` instead. */
  inTransaction(): Entry | undefined {
    if (this.#firstIndex === undefined || this.error !== null) return undefined;
    this.#isWritten = true;
    return { key: this.#key, value: String(this.#firstIndex), ttl: MARK_TTL_SECONDS };
  }

  /** Records a write that has no mark. Returns whether `flush` is due. */
  add(index: number, sizeBytes: number): boolean {
    if (this.#firstIndex === undefined) this.#firstIndex = index;
    else if (this.error === null) this.#indexes.push(index);
    this.#unmarkedBytes += sizeBytes;
    return this.#indexes.length >= IMPORT_INDEXES_MAX || this.#unmarkedBytes >= TXN_LIMITS.bytes;
  }

  /** Joins the recorded writes. */
  async flush(
    retry: (write: () => Promise<unknown>) => Promise<unknown> = (write) => write(),
  ): Promise<void> {
    this.#unmarkedBytes = 0;
    if (this.#indexes.length === 0) return;
    const value = [this.#firstIndex, ...this.#indexes.splice(0)].join(" ");
    const options = { ttl: MARK_TTL_SECONDS, idempotent: true };
    try {
      await retry(() => this.#client.keys.set(this.#root + this.#key, value, options));
      this.#isWritten = true;
    } catch (error) {
      this.error = error;
    }
  }

  /** Joins the remaining writes, and removes the mark. If that fails, the mark expires. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.flush();
    if (this.#isWritten) await this.#client.keys.delete(this.#root + this.#key).catch(nullOnFailure);
  }
}
