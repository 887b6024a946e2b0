// Decides whether a new cluster may rise to its initial feature level. etcd cannot open the data afterwards, so the
// cluster stays at level 0 if it may ever have had an etcd member. The evidence is replicated, so any leader sees it:
//
// - Every member must publish `raisesLevel`. A kvd omits it if it did not create its data for a higher level, as when it
//   replaces etcd in place. etcd and kvd 1.5 never publish it.
// - A removed member's attributes are gone, so any removal counts.

import type { NodeId } from "@kv/raft";
import type { Store } from "@kv/store";
import { attributesPath, REMOVED, storedMembers } from "./cluster.ts";
import { parseJsonObject } from "./member.ts";

/** What becomes of level 0 without an operator. It is `pending` until every member has published its attributes. */
export type LevelGoal = "raise" | "pending" | "keep";

/** Returns the goal of a cluster that the member `self` has created for a higher level. */
export function foundersGoal(store: Store, self: NodeId): LevelGoal {
  if ((store.peekNode(REMOVED)?.children?.size ?? 0) > 0) return "keep";
  let isPending = false;
  for (const { id } of storedMembers(store)) {
    const json = store.peek(attributesPath(id));
    if (json === null) isPending ||= id !== self;
    else if (parseJsonObject(json)?.["raisesLevel"] !== true) return "keep";
  }
  return isPending ? "pending" : "raise";
}
