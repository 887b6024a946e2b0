// A member's usage reports and quota changes.

import { fetchPeerRoute } from "@kv/rafthttp/internal";
import { assert } from "@kv/shared/assert";
import { ErrorCode, EtcdError, type TxnResult } from "@kv/store";
import { LEASE_LIMITS, storedValueOf } from "@kv/store/internal";
import type { Member, MemberServer, RequestContext } from "../api/server-api.ts";
import { CLIENT_RATES } from "../api/usage-api.ts";
import type { ClientRow, DirectoryUsage, QuotaKind, QuotaStatus, UsageService } from "../api/usage-api.ts";
import { parseJsonObject } from "../cluster/member.ts";
import { dialOptions, type ServerConfig } from "../config/config.ts";
import { KV_LEVEL, requireFeatureLevel } from "../config/feature-level.ts";
import { newTxnRequest, type LeaseOp } from "../entries/txn/txn-request.ts";
import { storePath } from "../entries/v2/request.ts";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";
import { quotaWrites, type QuotaTable } from "../memory/quota-table.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import type { Clock } from "../runtime/clock.ts";
import { runSliced } from "../scheduling/time-slicing.ts";
import { ClientActivity } from "./client-activity.ts";
import { ClientRows, CLIENTS_PATH, clientRowsSchema } from "./client-rows.ts";
import { childKey, largestChildren } from "./largest-children.ts";
import { NO_CALLER } from "../propose/access-guards.ts";

/** Quotas are exempt from the memory budget, and are parsed and listed in one step. */
const QUOTAS_MAX = 1_000;

/** An overloaded member is slow, and its report matters most. */
const PEER_TIMEOUT_MS = 2_000;

export interface MemberUsageDeps {
  readonly server: Pick<MemberServer, "id" | "members" | "featureLevel" | "etcdIndex">;
  readonly stack: Pick<RaftStack, "store" | "proposals" | "memory" | "quotas">;
  readonly config: ServerConfig;
  readonly clock: Clock;
  /** Returns a random integer in [0, n). */
  readonly random: (n: number) => number;
}

/** Implements `MemberServer.usage`. */
export class MemberUsage implements UsageService {
  readonly clients: ClientActivity;
  readonly #deps: MemberUsageDeps;
  readonly #table: QuotaTable;

  constructor(deps: MemberUsageDeps) {
    this.#deps = deps;
    this.#table = deps.stack.quotas;
    this.clients = new ClientActivity(deps.clock);
  }

  async top(): ReturnType<UsageService["top"]> {
    const { server, stack } = this.#deps;
    const peers = server.members().filter(({ id }) => id !== server.id);
    const reports = await Promise.all(peers.map((peer) => this.#reportOf(peer)));
    const rows = new ClientRows();
    for (const report of [this.clients.report(), ...reports]) rows.add(report ?? []);
    for (const [owner, count] of stack.store.usage.leasesByOwner)
      rows.row(owner === null ? "guest" : "user", owner ?? "").leases = count;
    const clients = rows.heaviest();
    for (const row of clients) for (const rate of CLIENT_RATES) row[rate] = Math.round(row[rate] * 10) / 10;
    const missing = peers.filter((_, at) => reports[at] === null);
    return { clients, missing: missing.map(nameOf) };
  }

  async directory(key: string, { listsHidden }: { readonly listsHidden: boolean }): Promise<DirectoryUsage> {
    const { store, memory } = this.#deps.stack;
    const total = store.usage.at(storePath(key));
    if (total === null) throw new EtcdError(ErrorCode.KeyNotFound, storePath(key), store.index);
    const { largest, childCount } = await runSliced(largestChildren(store.usage, key, listsHidden));
    this.#table.refresh();
    const usageOf = (name: string, subtree: typeof total) => ({
      key: name,
      dir: storedValueOf(subtree) === null,
      keys: subtree.fileCount,
      bytes: subtree.sizeBytes,
      quotaBytes: this.#table.find("bytes", name)?.limit,
    });
    const children = largest.map((child) => usageOf(childKey(key, child.name), child));
    const budgetBytes = memory.budget.limit.keysBytes;
    return { ...usageOf(key.toWellFormed(), total), budgetBytes, childCount, children };
  }

  quotas(): readonly QuotaStatus[] {
    return this.#table.statuses();
  }

  statusWith(kind: QuotaKind, name: string, limit: number): QuotaStatus {
    const { usage } = this.#deps.stack.store;
    const used = kind === "bytes" ? usage.at(storePath(name))?.sizeBytes : usage.leasesByOwner.get(name);
    return { kind, name, limit, used: used ?? 0 };
  }

  async setQuota(kind: QuotaKind, name: string, limit: number, context?: RequestContext): Promise<void> {
    if (this.quotas().length >= QUOTAS_MAX && this.#table.find(kind, name) === undefined)
      throw new KvError(KvErrorCode.LimitExceeded, `a cluster can have at most ${QUOTAS_MAX} quotas`);
    await this.#writeQuota(kind, name, limit, context);
  }

  removeQuota(kind: QuotaKind, name: string, context?: RequestContext): Promise<TxnResult> {
    return this.#writeQuota(kind, name, null, context);
  }

  async revokeLeasesOf(user: string, context?: RequestContext): Promise<number> {
    const { store, proposals } = this.#deps.stack;
    requireFeatureLevel(this.#deps.server, KV_LEVEL);
    const owned = store.leases.all().filter(({ owner }) => owner === user);
    let leaseOps: LeaseOp[] = [];
    let [revoked, batchSize] = [0, 0];
    for (const [position, { id }] of owned.entries()) {
      leaseOps.push({ op: "revoke", lease: id, ttl: 0, owner: null });
      // Each raft entry removes about as many keys as one full lease has, so that it applies quickly and
      // watchers keep up.
      batchSize += 1 + store.leases.keyCountOf(id);
      if (batchSize < LEASE_LIMITS.keys && position < owned.length - 1) continue;
      const { leases } = await proposals
        .propose(newTxnRequest({ leaseOps }), context ?? NO_CALLER)
        .catch(failAfter(revoked));
      revoked += leases.filter((result) => typeof result !== "string").length;
      [leaseOps, batchSize] = [[], 0];
    }
    return revoked;
  }

  async #writeQuota(
    kind: QuotaKind,
    name: string,
    limit: number | null,
    context?: RequestContext,
  ): Promise<TxnResult> {
    const { server, stack, random } = this.#deps;
    requireFeatureLevel(server, KV_LEVEL);
    const writes = quotaWrites(kind, name, limit, String(random(2 ** 47)));
    const { txn } = await stack.proposals.propose(newTxnRequest({ writes }), context ?? NO_CALLER);
    assert(txn.failure === null, "a quota is written unconditionally");
    return txn;
  }

  /** Returns null if the peer is unreachable or lacks the route, or if another process responds at its URL. */
  #reportOf({ id, peerUrls }: Member): Promise<ClientRow[] | null> {
    const options = { ...dialOptions(this.#deps.config), timeoutMs: PEER_TIMEOUT_MS };
    return Promise.any(peerUrls.map((url) => fetchPeerRoute(url, CLIENTS_PATH, options))).then(
      (text) => {
        const report = parseJsonObject(text ?? "");
        return report?.["id"] === id ? (clientRowsSchema().safeParse(report["clients"]).data ?? null) : null;
      },
      () => null,
    );
  }
}

/** If a later batch is rejected, the request has had an effect, so its error must not be marked as a rejection. */
function failAfter(revoked: number): (error: unknown) => never {
  return (error) => {
    if (revoked === 0 || !(error instanceof EtcdError)) throw error;
    throw new EtcdError(
      error.errorCode,
      `${error.etcdCause}, after ${revoked} leases were revoked`,
      error.index,
    );
  };
}

function nameOf({ name, id }: Member): string {
  return name || id;
}
