// The state that start-up hands over to replication.

import type { BootstrapPeer, MemoryStorage, NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import type { Member } from "../api/server-api.ts";
import type { MemberStorage } from "./storage.ts";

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
   * The configured initial feature level, if it applies to this data.
   *
   * @internal
   */
  readonly initialLevel?: number;
  /**
   * The file of start/checks/log-id.ts. Absent without a data directory.
   *
   * @internal
   */
  readonly logId?:
    | { readonly stored: string | null; save(record: { member: string; logId: string }): Promise<void> }
    | undefined;
  /** The members that --force-new-cluster has just dropped. */
  readonly previousPeers?: readonly Member[];
  /** Set if the member has not published since it started without data. */
  readonly firstStart?:
    | { readonly mode: FirstStart["mode"]; readonly removeMarker: () => Promise<void> }
    | undefined;
}

/** How a member that has not published yet was first started. */
export interface FirstStart {
  readonly mode: "new" | "join" | "restored" | "auto";
  /** The members that it bootstrapped with. With `auto`, their IDs do not follow from the flags. */
  readonly initialMembers: readonly Member[];
}
