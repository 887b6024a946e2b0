// Decides whether a new cluster may rise to its initial feature level. etcd cannot open the data afterwards, so the
// cluster stays at level 0 if it may ever have had an etcd member. The evidence is replicated, so any leader sees it:
//
// - Every member must publish `raisesLevel`. A kvd omits it if it did not create its data for a higher level, as when it
//   replaces etcd in place. etcd and kvd 1.5 never publish it.
// - A removed member's attributes are gone, so any removal counts.
//
// Without that evidence the data counts as existing, and rises only as far as the `featureLevel` setting requests.

import type { NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import { BASE_LEVEL, MAX_FEATURE_LEVEL, type SelectedLevel } from "../config/feature-level.ts";
import { attributesPath, REMOVED, storedMembers } from "./cluster.ts";
import { parseJsonObject } from "./member.ts";

/** How a cluster was created. `auto` has verified that all members run kvd, and `new` also works with etcd. @internal */
export type Founding = "new" | "auto";

/**
 * The level that a leader raises the cluster to without a request, or 0 for none. It is `pending` until every founder
 * has published its attributes.
 */
export type LevelGoal = SelectedLevel | "pending";

/** What a member knows about its cluster's level, apart from the replicated state. */
export interface LevelFacts {
  readonly self: NodeId;
  /** The level that the `featureLevel` setting selects. */
  readonly requested: SelectedLevel;
  /** Set if this member created the cluster for a level above 0. */
  readonly founding: Founding | undefined;
  /** The level of a cluster that is created with this member's settings. */
  readonly initial: SelectedLevel;
  /** The level that the WAL is marked for. It shows a raise that a restarted member has not applied yet. */
  readonly formatLevel: number;
}

/** Returns the level that this member raises its cluster to while it is the leader. */
export function levelGoalOf(store: Store, facts: LevelFacts): LevelGoal {
  const { self, requested, founding, initial, formatLevel } = facts;
  if (requested === MAX_FEATURE_LEVEL || founding === undefined) return requested;
  // `auto` cannot work at level 0.
  const fallback = founding === "auto" ? BASE_LEVEL : requested;
  const wasRaised = store.featureLevel > 0 || (formatLevel > 0 && formatLevel < MAX_FEATURE_LEVEL);
  if (wasRaised) return fallback;
  if (initial < MAX_FEATURE_LEVEL) return initial;

  const marks = publishedMarks(store, self);
  if (marks === "missing") return fallback;
  if (founding === "auto") return MAX_FEATURE_LEVEL;
  if ((store.peekNode(REMOVED)?.children?.size ?? 0) > 0) return fallback;
  return marks === "pending" ? "pending" : MAX_FEATURE_LEVEL;
}

/** Tells whether all members have published `raisesLevel`, some have yet to publish, or one has omitted it. */
function publishedMarks(store: Store, self: NodeId): "complete" | "pending" | "missing" {
  let isPending = false;
  for (const { id } of storedMembers(store)) {
    const json = store.peek(attributesPath(id));
    if (json === null) isPending ||= id !== self;
    else if (parseJsonObject(json)?.["raisesLevel"] !== true) return "missing";
  }
  return isPending ? "pending" : "complete";
}
