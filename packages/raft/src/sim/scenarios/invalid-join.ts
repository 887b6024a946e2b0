// Members that must not take part: started with a bootstrap list, or as a cluster of their own, before they
// are added; or with an empty disk under a used id. They have to notice, and fail. What they do until then
// is not held to the rules. Others may count on them only when they have got the cluster's own log.

import { Role } from "../types.ts";
import type { Invariants } from "./invariants.ts";

/** How a member joins wrongly: with the list of everybody, or with a cluster of its own. */
export type WrongJoin = "list" | "cluster";

/** What is checked of a member; the part of `Invariants` that members and disks use. */
export type Rules = Pick<
  Invariants,
  | "watch"
  | "watchNewcomer"
  | "reopened"
  | "saved"
  | "leads"
  | "sent"
  | "committed"
  | "applied"
  | "configured"
  | "hasLedSince"
>;

/**
 * The rules for a member that is not expected to keep any. `hasOwnEntries`: some that it has agreed on alone may pass for those
 * of the cluster, so what it has counts only behind a snapshot. A bootstrap list is no such thing.
 */
export function rulesOfNewcomer(rules: Rules, hasOwnEntries: boolean): Rules {
  let isOfCluster: (() => boolean) | null = null;
  return {
    ...NO_RULES,
    watch: ({ id, image }) => {
      const isNow = (): boolean => !hasOwnEntries || image.snapshot.meta.index > 0;
      isOfCluster = isNow;
      rules.watchNewcomer(id, (index, term) => image.has(index, term) && isNow());
    },
    // With the log of the cluster it may be elected like any other, and the others follow what it commits.
    committed: (id, commit, role, ...rest) => {
      if (role === Role.Leader && isOfCluster?.() === true) rules.committed(id, commit, role, ...rest);
    },
  };
}

const NO_RULES: Rules = {
  watch: () => {},
  watchNewcomer: () => {},
  reopened: () => {},
  saved: () => {},
  leads: () => {},
  sent: () => {},
  committed: () => {},
  applied: () => {},
  configured: () => {},
  hasLedSince: () => true,
};

/** What such a member may fail of. */
const REFUSALS =
  /conflicts with a committed entry|was never a member of the cluster|was started with empty storage/;

/** Whether a node has noticed that it must not take part. */
export function isRefusal(error: Error): boolean {
  return REFUSALS.test(error.message);
}
