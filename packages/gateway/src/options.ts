// The gateway's public options.

import type { Logger } from "@kv/server";
import type { EtcdUser } from "./etcd/client.ts";
import type { EtcdHosts, EtcdTls } from "./etcd/connection.ts";

/** The configuration of a {@link Gateway}. */
export interface GatewayOptions {
  /** etcd's client URLs. */
  readonly endpoints: readonly string[];
  /** Returns the TLS settings for each new connection to etcd. Return null to use the system trust store. */
  readonly tls: () => EtcdTls | null;
  /** Resolves the endpoints' host names. By default, each new connection calls `dns.lookup`. */
  readonly hosts?: EtcdHosts;
  /**
   * The etcd v3 user. If null, the gateway is anonymous or is identified by its certificate's CN. Every
   * client that reaches the gateway gets this user's permissions.
   */
  readonly user: EtcdUser | null;
  /** Prepended to all keys in etcd. Use "" for no prefix. */
  readonly prefix: string;
  /**
   * Set if the empty `prefix` is a default rather than the operator's choice. The first such gateway then
   * fails to start if prefixed gateways use the same etcd. Default: false.
   */
  readonly isPrefixUnnamed?: boolean;
  readonly name: string;
  /** The URLs that this gateway advertises to clients. */
  readonly clientUrls: readonly string[];
  /**
   * Set if the caller routes requests through `gate`, so that keys can be migrated while the gateway runs.
   * Default: false.
   */
  readonly supportsCutover?: boolean;
  /** The memory for the events from which `/kv/watch` can resume, up to an eighth of the heap. Default: 32 MiB. */
  readonly watchHistoryBytes?: number | undefined;
  /** Returns the wall-clock time in Unix nanoseconds. */
  readonly now: () => bigint;
  readonly logger: Logger;
}
