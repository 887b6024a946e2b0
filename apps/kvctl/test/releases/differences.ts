// The recorded cases whose output or exit status has changed since a release. A case that matches again must be
// removed from this list.

export interface Difference {
  readonly reason: string;
  readonly cases: readonly string[];
}

/** The differences from each release's recording. */
export const DIFFERENCES: Readonly<Record<string, readonly Difference[]>> = {
  "1.5.0": [
    { reason: "Each member has the new field `saved`.", cases: ["cluster/status -o json"] },
    {
      reason: "The field `unenforcedBy` is gone, because every member enforces quotas.",
      cases: ["quota/lifecycle"],
    },
    { reason: "A released lock leaves no directory.", cases: ["lock/released"] },
    {
      reason:
        "The feature levels 1 and 2 mean 3. A new cluster has level 4, which is the default of `cluster upgrade`.",
      cases: [
        "cluster/upgrade",
        "cluster/upgrade to level 2",
        "cluster/upgrade to level 3",
        "cluster/init at each level",
      ],
    },
  ],
};
