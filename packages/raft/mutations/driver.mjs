// Mutations 301 and up: slow state machines, snapshots, compaction, disk stalls and campaign backoff.
// mutation.d.mts describes the format.

/** @type {(import("./mutation.d.mts").Mutation & { readonly name: string })[]} */
export const DRIVER = [
  {
    row: 301,
    name: "a received snapshot is installed while earlier entries are still being applied",
    edits: [["node/loop.ts", "message.type === MessageType.Snap && !apply.isIdle", "false"]],
    tests: ["node/slow-machine"],
  },
  {
    row: 302,
    name: "a slow state machine receives all entries in one call",
    edits: [["node/apply.ts", "start + this.#callEntries", "entries.length"]],
    tests: ["node/slow-machine"],
  },
  {
    row: 303,
    name: "a read is served while the state machine is being restored",
    edits: [["node/apply.ts", "this.#applied = 0;", ""]],
    tests: ["node/slow-machine"],
  },
  {
    row: 304,
    name: "the log is compacted past a snapshot that is still being sent",
    edits: [
      [
        "node/auto-snapshots.ts",
        "Math.max(peer.match, inflightSnapshotIndex(peer) ?? 0)",
        "Number.POSITIVE_INFINITY",
      ],
    ],
    tests: ["node/auto-snapshots"],
  },
  {
    row: 305,
    name: "an offline member prevents compaction",
    edits: [["node/auto-snapshots.ts", "memoryBetween(earlier, checkpoint) <= keepBytes", "true"]],
    tests: ["node/auto-snapshots"],
  },
  {
    row: 306,
    name: "a snapshot send never times out",
    edits: [
      [
        "node/snapshot-sends.ts",
        "const isTimed = timeoutMs < Number.POSITIVE_INFINITY;",
        "const isTimed = false;",
      ],
    ],
    tests: ["node/snapshot-sends"],
  },
  {
    row: 307,
    name: "a snapshot acknowledgement is ignored if the log was compacted past it",
    edits: [["node/loop.ts", "sender.onResponse(message);", ""]],
    tests: ["node/auto-snapshots"],
  },
  {
    row: 308,
    name: "a leader steps down although every disk has stalled",
    edits: [["node/disk-stall.ts", "this.#haveOthersSaved() && ", ""]],
    tests: ["node/disk-stall"],
  },
  {
    row: 309,
    name: "a leader steps down although the other active voters do not form a quorum",
    edits: [["step-leader.ts", "active.length <= config.voters.length / 2", "false"]],
    tests: ["transfer"],
  },
  {
    row: 310,
    name: "the campaign backoff does not delay the election timeout",
    edits: [["raft.ts", "this.campaignBackoffTicks = backoffTicks;", "this.campaignBackoffTicks = 0;"]],
    tests: ["transfer"],
  },
];
