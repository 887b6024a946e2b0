// The part of the `MemberServer` interface that reports who uses what, and manages quotas.

import type { TxnResult } from "@kv/store";
import type { RequestContext } from "./server-api.ts";
import type { HttpRequest } from "@kv/rafthttp/http";

/** A quota limits the bytes under a directory or the leases of a user. */
export type QuotaKind = "bytes" | "leases";

/** A quota and its current use. */
export interface QuotaStatus {
  readonly kind: QuotaKind;
  /** A clean key without the namespace, or a user name. */
  readonly name: string;
  readonly limit: number;
  readonly used: number;
}

/** The measures of a client that are per second. The bytes are those that members receive from it and send to it. */
export const CLIENT_RATES = ["requests", "writes", "errors", "receivedBytes", "sentBytes"] as const;

/** All measures of a client. */
export const CLIENT_COLUMNS: readonly ClientColumn[] = [...CLIENT_RATES, "connections", "watches", "leases"];

type ClientColumn = (typeof CLIENT_RATES)[number] | "connections" | "watches" | "leases";

/** A user, the guests at one address, or the sum of all clients that a table omits. */
export interface ClientRow extends Record<ClientColumn, number> {
  readonly kind: "user" | "guest" | "other";
  readonly name: string;
}

/** The keys at or below a key, and their share of the memory budget. */
interface KeyUsage {
  readonly key: string;
  readonly dir: boolean;
  readonly keys: number;
  readonly bytes: number;
  readonly quotaBytes: number | undefined;
}

/** A directory and its largest children. */
export interface DirectoryUsage extends KeyUsage {
  readonly budgetBytes: number;
  readonly childCount: number;
  readonly children: readonly KeyUsage[];
}

/** Counts the requests of one connection for the client that last used it. */
export interface ClientCounter {
  count(isWrite: boolean, isError: boolean): void;
  /** The body of the last response if it is a watch, or the reservation of a blocking query. */
  watch: object | null;
  /** Adds the watches of a gRPC call, which shares its connection, until `output` is destroyed. */
  addCall(body: object, output: { readonly destroyed: boolean }): void;
}

/** Attributes requests and connections to clients. */
export interface ClientTracker {
  /** Assigns a request's connection to `user`, or to its address if that is null. */
  counterOf(request: Pick<HttpRequest, "remote">, user: string | null): ClientCounter;
  /** The host program sets this, so that connections which have never had a response are reported too. */
  openByAddress: () => Iterable<readonly [address: string, count: number]>;
}

/** Usage reports and quotas. Reads are local, and writes need feature level 3. */
export interface UsageService {
  readonly clients: ClientTracker;
  /** Returns the heaviest clients of all members, and the names of the members that did not report. */
  top(): Promise<{
    readonly clients: readonly ClientRow[];
    readonly missing: readonly string[];
  }>;
  /**
   * The totals always include hidden keys, and the children only with `listsHidden`.
   *
   * @throws {EtcdError} 100 if the key does not exist.
   */
  directory(key: string, options: { readonly listsHidden: boolean }): Promise<DirectoryUsage>;
  quotas(): readonly QuotaStatus[];
  /** Returns the status that a quota would have with this limit. */
  statusWith(kind: QuotaKind, name: string, limit: number): QuotaStatus;
  setQuota(kind: QuotaKind, name: string, limit: number, context?: RequestContext): Promise<void>;
  /** The first write of the result has no index if there is no such quota. */
  removeQuota(kind: QuotaKind, name: string, context?: RequestContext): Promise<TxnResult>;
  /** Revokes the leases that a user holds now, and returns their number. */
  revokeLeasesOf(user: string, context?: RequestContext): Promise<number>;
}
