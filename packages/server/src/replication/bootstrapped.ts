// The state that start-up hands over to replication.

import type { BootstrapPeer, MemoryStorage, NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import type { Founding } from "../cluster/founders.ts";
import type { Member } from "../api/server-api.ts";
import type { MemberStorage } from "./disk/storage.ts";
import type { ServerConfig } from "../config/config.ts";
import type { FirstStart } from "../guards/first-contact.ts";
import type { LogIdFile } from "../guards/log-id.ts";

/** A member's identity and the peers that it starts with. */
export interface StartPlan {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  /** The initial members of a new cluster, sorted by ID; otherwise null. */
  readonly peers: readonly BootstrapPeer[] | null;
  /** Members that are known before the raft log names them, from --initial-cluster or a running cluster. */
  readonly known: readonly Member[];
}

/** The state that a member starts from. */
export interface Bootstrapped extends StartPlan {
  readonly storage: MemberStorage;
  readonly store: Store;
  readonly memory: MemoryStorage;
  readonly isRestart: boolean;
  /** The data format of the WAL, if it is above 1. */
  readonly format?: number | undefined;
  /**
   * Set if this member created the cluster for a feature level above 0.
   *
   * @internal
   */
  readonly founding?: Founding | undefined;
  /**
   * Absent without a data directory.
   *
   * @internal
   */
  readonly logId?: LogIdFile | undefined;
  /** The members that --force-new-cluster has just dropped. */
  readonly previousPeers?: readonly Member[];
  /** Set if the member has not published since it started without data. */
  readonly firstStart?: (FirstStart & { readonly removeMarker: () => Promise<void> }) | undefined;
}

/** Whether a member takes part in its new cluster only once all founders have started. */
export function waitsForFounders(config: ServerConfig, { founding, firstStart }: Bootstrapped): boolean {
  // In etcd 3's settings, an unset state means `new`.
  const isUnset = config.initialClusterState === undefined && config.replaceEtcd3 !== true;
  return isUnset && founding === "new" && firstStart !== undefined;
}
