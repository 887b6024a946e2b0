// The recorded cases whose output or exit status has changed since a release. A case that matches again must be
// removed from this list.

export interface Difference {
  readonly reason: string;
  readonly cases: readonly string[];
}

const BARE_FRACTION: Difference = {
  reason: "Correction: .5 in a list is a number, as in 1.1.0.",
  cases: ["apply/yaml list items in other notations"],
};

const NEW_LEVEL: Difference = {
  reason: "New default: a new cluster starts at feature level 3.",
  cases: ["cluster/init at each level"],
};

const HISTORY_ADVICE: Difference = {
  reason: "Correction: history calls --to a rollback, and prints the command that reverts only one change.",
  cases: ["history/text"],
};

const SAVED_ENTRY: Difference = {
  reason: "Each member has the new field `saved`.",
  cases: ["cluster/status -o json"],
};

/** The differences from each release's recording. */
export const DIFFERENCES: Readonly<Record<string, readonly Difference[]>> = {
  "1.0.0": [
    BARE_FRACTION,
    {
      reason: "An export keeps bytes that are not UTF-8, which 1.0.0 replaced with U+FFFD.",
      cases: ["export/jsonl: binary"],
    },
    {
      reason: "A YAML export has lists, numbers and booleans without quotes, as the applied file had them.",
      cases: ["export/yaml: booleans and numbers", "export/yaml: lists", "export/yaml: TTLs"],
    },
    {
      reason:
        "apply stores null as an empty value. 1.0.0 stored its spelling, which programs took for a setting.",
      cases: ["apply/yaml null", "apply/json null"],
    },
    {
      reason: "True, FALSE and Null in a list are booleans and null, as YAML 1.2 defines them.",
      cases: ["apply/yaml list items in capitals"],
    },
    { reason: "diff reads every format that apply reads. 1.0.0 rejected YAML.", cases: ["diff/file"] },
    {
      reason: "These commands print JSON with -o json, which 1.0.0 ignored.",
      cases: ["apply", "diff", "ls", "member", "cluster-health", "user", "restore"].map(
        (name) => `${name}/-o json`,
      ),
    },
    {
      reason: "The status has the new fields `warnings` and `historyStart`.",
      cases: ["cluster/status -o json"],
    },
  ],
  "1.1.0": [
    { reason: "Each member has the new field `historyStart`.", cases: ["cluster/status -o json"] },
    { reason: "history shows times without --data-dir too.", cases: ["history/text", "history/-o json"] },
    { reason: "top has two more columns at the end, for bytes.", cases: ["top/columns"] },
    {
      reason: "Correction: a signal to kvctl's process group reaches the command's group, as in 1.0.0.",
      cases: ["lock/timeout stops a script with a trap"],
    },
    {
      reason: "Correction: a list item keeps its text, as in 1.0.0. 1.1.0 stored 0440 as 440.",
      cases: ["apply/yaml list items with leading zeros", "apply/yaml list items in other notations"],
    },
    {
      reason:
        "Correction: a JSON export has only strings, as in 1.0.0. --scalars typed prints what 1.1.0 did.",
      cases: ["export/json: booleans and numbers", "export/json: lists", "export/json: TTLs"],
    },
  ],
  "1.2.0": [BARE_FRACTION, NEW_LEVEL, HISTORY_ADVICE, SAVED_ENTRY],
  "1.3.0": [NEW_LEVEL, HISTORY_ADVICE, SAVED_ENTRY],
  "1.4.0": [
    { reason: "The generated kvd.yaml names only one level.", cases: ["cluster/init at each level"] },
    SAVED_ENTRY,
  ],
  "1.5.0": [SAVED_ENTRY],
};
