// v2's index grows by writes alone, and the way back may need millions of them. For each request with a password etcd computes
// a hash, 50 ms of a processor: a day's worth of them for what takes minutes without. So where v2 asks for users, guests may
// write this one key meanwhile.

import { ClientError, EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client } from "@kv/client";
import type { Progress } from "../progress.ts";
import { IMPORT_PATIENCE_MS, insisting } from "../write-entries.ts";
import { isAuthOn } from "./users.ts";

/** Written and removed to let the index grow. */
export const INDEX_KEY = "/_kvctl-index";

const RIGHT = { read: [], write: [INDEX_KEY] };

const GUEST = "guest";

const CONCURRENCY = 10;

/** Gateways may hold requests meanwhile. */
const REVOKE_TIMEOUT_MS = 3_000;

/** Lets the index of v2 grow; when it is disposed of guests have the rights of before. */
export class IndexKey implements AsyncDisposable {
  readonly #client: Client;
  readonly #guest: Client;
  readonly #isOpened: boolean;

  private constructor(client: Client, guest: Client, isOpened: boolean) {
    this.#client = client;
    this.#guest = guest;
    this.#isOpened = isOpened;
  }

  /** `guest` reaches the same servers without a password. */
  static async open({
    client,
    guest,
  }: {
    readonly client: Client;
    readonly guest: Client;
  }): Promise<IndexKey> {
    const isOpened = await isAuthOn(client);
    // Refused where guests have it already; and to who is not root, or where the role was removed: then each step costs a hash.
    if (isOpened) await ignoringRefusal(client.auth.grantPermissions(GUEST, RIGHT));
    return new IndexKey(client, guest, isOpened);
  }

  async raise(
    { from, to }: { readonly from: number; readonly to: number },
    progress: Progress,
  ): Promise<void> {
    if (from >= to) return;
    let index = from;
    // An election in the middle of hours does not end the move.
    const insist = insisting(IMPORT_PATIENCE_MS);
    const step = async (): Promise<void> => {
      const reached = await this.#write();
      index = Math.max(index, reached);
      progress.show(`index ${index} of ${to} ...`);
    };
    const work = async (): Promise<void> => {
      for (;;) {
        if (index >= to) return;
        await insist(step);
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, work));
    await this.#client.keys.delete(INDEX_KEY, { idempotent: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isOpened) return;
    try {
      // Also what a move that was killed has left.
      await this.#client.auth.revokePermissions(GUEST, RIGHT, { timeoutMs: REVOKE_TIMEOUT_MS });
    } catch (error) {
      // Out of reach, most often because that has ended the move: its own failure is what has to be told.
      if (!(error instanceof EtcdError || error instanceof ClientError)) throw error;
    }
  }

  async #write(): Promise<number> {
    try {
      return (await this.#guest.keys.set(INDEX_KEY, "", { idempotent: true })).etcdIndex;
    } catch (error) {
      if (!(error instanceof EtcdError && error.errorCode === EtcdErrorCode.Unauthorized)) throw error;
      return (await this.#client.keys.set(INDEX_KEY, "", { idempotent: true })).etcdIndex;
    }
  }
}

async function ignoringRefusal(asked: Promise<unknown>): Promise<void> {
  try {
    await asked;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
  }
}
