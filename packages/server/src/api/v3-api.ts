// The part of the `MemberServer` interface that serves etcd's v3 API. Leases are renewed and revoked through `LeaseService`.

import type { Lease } from "@kv/store";
import type { FlatKeys, FlatTxn, FlatTxnResponse } from "@kv/store/internal";
import type { V3Limits } from "../entries/v3/v3-limits.ts";
import type { V3Grant } from "../entries/v3/v3-request.ts";
import type { RequestContext } from "./server-api.ts";

/**
 * Executes requests that the caller has authorized. A single Range, Put or DeleteRange is a transaction with one
 * operation.
 *
 * Promises reject with a `V3Error`, with error 600 at feature level 0, or with error 300 as for any write.
 */
export interface V3Service {
  /** The local store's keys. */
  readonly keys: Pick<FlatKeys, "get" | "count" | "locate" | "groupsFrom" | "findQuiet" | "hasLostDelete">;
  /** The heap that the store leaves for requests and their results. */
  readonly spareHeapBytes: number;
  /** Returns the limits of a request, which follow the memory of the members. */
  readonly limits: () => V3Limits;
  /**
   * Executes a transaction without writes on the local store, in slices. Await `Server.readBarrier` first for a
   * linearizable result.
   *
   * @param pause Awaited before each slice, unless the transaction reads one current key. Default: one iteration.
   */
  read(txn: FlatTxn, context?: RequestContext, pause?: () => Promise<void>): Promise<FlatTxnResponse>;
  /** Commits a transaction. `user` is compared with the owners of its leases, and null may use every lease. */
  commit(txn: FlatTxn, user: string | null, context?: RequestContext): Promise<FlatTxnResponse>;
  /** Creates a lease, with a random ID if the request has none. If `owner` is null, every caller may use it. */
  grant(
    request: V3Grant,
    owner: string | null,
    context?: RequestContext,
  ): Promise<{ readonly lease: Lease; readonly revision: number }>;
}
