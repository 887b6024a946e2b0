// Mutations 201 and up: startup, joining, failover and removal. mutation.d.mts describes the format.

/** @type {(import("./mutation.d.mts").Mutation & { readonly name: string })[]} */
export const STARTS_AND_JOINS = [
  {
    row: 201,
    name: "a forced new cluster keeps the last of the old voters",
    edits: [["conf-change.ts", "change.type === ConfChangeType.RemoveNode && change.id === NONE;", "false;"]],
    tests: ["last-voter"],
  },
  {
    row: 202,
    name: "configuration changes between the snapshot and `applied` are ignored",
    edits: [
      [
        "options.ts",
        "confState ?? configurationAt(storage, applied)",
        "confState ?? configurationAt(storage, 0 * applied)",
      ],
    ],
    tests: ["node/start"],
  },
  {
    row: 203,
    name: "the state machine is not restored from the snapshot at startup",
    edits: [["node/start.ts", "isBehind ? restore(options) : null", "null"]],
    tests: ["node/start"],
  },
  {
    row: 204,
    name: "a stale etcd 2.x leader receives a response",
    edits: [
      ["stale-term.ts", `isAllowed === null ? compat === "modern"`, "isAllowed === null ? compat.length > 0"],
    ],
    tests: ["election"],
  },
  {
    row: 205,
    name: "fast failover skips PreVote",
    edits: [["fast-failover.ts", `hup(raft, "preElection");`, `hup(raft, "election");`]],
    tests: ["fast-failover"],
  },
  {
    row: 206,
    name: "a flapping link causes a pre-election on every flap",
    edits: [["fast-failover.ts", "this.#cooldownTicks = raft.options.electionTick;", ""]],
    tests: ["fast-failover"],
  },
  {
    row: 207,
    name: "an append that conflicts with a committed entry is acknowledged",
    edits: [
      [
        "step-follower.ts",
        "if (raft.regressionGuard.acceptedAppendTerm !== raft.term && conflictsWithCommitted(raft, message))",
        "if (false)",
      ],
    ],
    tests: ["joining"],
  },
  {
    row: 208,
    name: "another cluster's log is accepted if the terms match",
    edits: [["log-conflict.ts", "assertLeaderWasMember(raft, from);\n  return true;", "return true;"]],
    tests: ["joining"],
  },
  {
    row: 209,
    name: "a reused ID with empty storage is reported as a forged message",
    edits: [
      ["commit-regression.ts", "if (this.wasEmpty && this.acceptedAppendTerm === 0) return false;", ""],
    ],
    tests: ["joining"],
  },
  {
    row: 210,
    name: "a removed leader confirms reads alone if one voter remains",
    edits: [["tracker.ts", " && this.#incoming[0]!.id === id", " && id !== this.config.learners[0]"]],
    tests: ["read-index"],
  },
  {
    row: 211,
    name: "a snapshot created inside `apply` gets the previous index",
    edits: [["node/create-snapshot.ts", "if (isBusy) {", "if (isBusy && index < 0) {"]],
    tests: ["node/membership"],
  },
  {
    row: 212,
    name: "TimeoutNow is dropped while a configuration change is unapplied",
    edits: [["node/loop.ts", "if (this.#timeoutNow !== null) this.#retryTimeoutNow(this.#timeoutNow);", ""]],
    tests: ["node/membership"],
  },
  {
    row: 213,
    name: "a learner is promoted before it has caught up",
    edits: [["node/add-member.ts", "await waitForCatchUp(parts, nodeId, limits);", ""]],
    tests: ["node/membership"],
  },
  {
    row: 214,
    name: "a member that lost its commit index uses a configuration that is two changes old",
    edits: [["conf-entries.ts", "committed = lastChange;", ""]],
    tests: ["torn-batch"],
  },
];
