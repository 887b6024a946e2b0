// Scenario: a member joins incorrectly. It was started with a bootstrap list or as its own cluster, or has an
// empty disk under a used ID. It must detect that and fail, and is exempt from all invariants but election
// safety until then. It counts toward a quorum only once it has the cluster's log.

import { Role } from "../../types.ts";
import type { Invariants } from "../invariants.ts";

/**
 * The mistake: bootstrapping with the full member list (`list`), or as a single-member cluster (`cluster`).
 */
export type InvalidJoin = "list" | "cluster";

/** The part of `Invariants` that members and disks call. */
export type Checks = Pick<
  Invariants,
  | "watch"
  | "watchNewcomer"
  | "reopened"
  | "saved"
  | "elected"
  | "leads"
  | "sent"
  | "committed"
  | "applied"
  | "configured"
  | "hasLedSince"
>;

/**
 * Returns relaxed checks for a member that joined incorrectly. `hasOwnEntries` means that it committed
 * entries alone, which could be mistaken for the cluster's, so its log counts only after it has restored a
 * snapshot. Entries from a bootstrap list are not ambiguous in that way.
 */
export function relaxedChecks(checks: Checks, hasOwnEntries: boolean): Checks {
  let isOfCluster: (() => boolean) | null = null;
  return {
    ...NO_CHECKS,
    watch: ({ id, image }) => {
      const isNow = (): boolean => !hasOwnEntries || image.snapshot.meta.index > 0;
      isOfCluster = isNow;
      checks.watchNewcomer(id, (index, term) => image.has(index, term) && isNow());
    },
    // The terms of a single-member cluster are unrelated to the cluster's. Any other election needs its votes.
    leads: (id, term) => {
      if (isOfCluster?.() === true) checks.elected(id, term);
    },
    // Once it has the cluster's log it can be elected, so its commits must be recorded.
    committed: (id, commit, role, ...rest) => {
      if (role === Role.Leader && isOfCluster?.() === true) checks.committed(id, commit, role, ...rest);
    },
  };
}

/** Checks that accept everything. */
export const NO_CHECKS: Checks = {
  watch: () => {},
  watchNewcomer: () => {},
  reopened: () => {},
  saved: () => {},
  elected: () => {},
  leads: () => {},
  sent: () => {},
  committed: () => {},
  applied: () => {},
  configured: () => {},
  hasLedSince: () => true,
};

/** The errors with which such a member is expected to fail. */
const INVALID_JOIN_ERRORS =
  /conflicts with a committed entry|was never a member of the cluster|was started with empty storage/;

/** Whether the node failed because it detected an invalid join. */
export function isInvalidJoinError(error: Error): boolean {
  return INVALID_JOIN_ERRORS.test(error.message);
}
