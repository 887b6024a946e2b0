// The interface between main.ts and the three modes: member, proxy and gateway.

import type { StopReason } from "@kv/server";

/** A member, proxy or gateway that has started. */
export interface Running {
  /** True for a member whose data directory was empty. */
  readonly isNew?: boolean;
  /** Resolves when it serves requests, or is only waiting for other members or for etcd. */
  readonly ready: Promise<void>;
  /** Resolves when a member has reached its peers and has caught up with them. */
  readonly caughtUp?: Promise<void>;
  /** Resolves if it stops on its own. A proxy never does. After `replaced`, a new start rejoins the cluster. */
  readonly stopped: Promise<StopReason | "replaced">;
  /** The state that SIGQUIT prints. */
  state(): Readonly<Record<string, unknown>>;
  /** Shuts down gracefully. Idempotent. */
  close(): Promise<void>;
}
