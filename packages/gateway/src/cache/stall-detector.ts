// Detects a mirror that makes no progress although etcd has changes for it.
//
// etcd's current revision proves nothing, because it also counts changes outside the gateway's range. The evidence
// is a write of this gateway, or the operation record that any gateway writes, for example with a directory delete.

import type { EtcdClient } from "../etcd/client.ts";
import { ignoreRpcError } from "../etcd/errors.ts";
import type { Layout } from "../layout.ts";
import type { RevisionWaiter } from "./revision-waiter.ts";

const CHECK_INTERVAL_MS = 5_000;

interface StallDetectorDeps {
  readonly client: Pick<EtcdClient, "range">;
  readonly layout: Layout;
  readonly revisions: RevisionWaiter;
}

/** Checks the mirror's progress until it is stopped. */
export class StallDetector {
  readonly #deps: StallDetectorDeps;
  readonly #timer: NodeJS.Timeout;
  /** The revision at which the mirror was last found to miss a change. */
  #lag: { readonly revision: number; readonly sinceMs: number; isStall: boolean } | null = null;

  constructor(deps: StallDetectorDeps) {
    this.#deps = deps;
    this.#timer = setInterval(() => void this.#check().catch(ignoreRpcError), CHECK_INTERVAL_MS).unref();
  }

  /** Whether the mirror missed a change at two checks in a row, and has not advanced since the first. */
  get isStalled(): boolean {
    return this.#lag?.revision === this.#deps.revisions.revision && this.#lag.isStall;
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  async #check(): Promise<void> {
    const { client, layout, revisions } = this.#deps;
    if (revisions.revision === 0) return; // the first load is still running
    const { kvs } = await client.range({ key: layout.operation, end: null, keysOnly: true });
    const { revision, writtenRevision } = revisions;
    if (revision >= Math.max(writtenRevision, kvs[0]?.modRevision ?? 0)) this.#lag = null;
    else if (this.#lag?.revision === revision) {
      this.#lag.isStall = true;
      revisions.onMissingEvent(this.#lag.sinceMs);
    } else this.#lag = { revision, sinceMs: performance.now(), isStall: false };
  }
}
