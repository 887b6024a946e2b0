// Mutations 501 and up: reused IDs, lost snapshots and exactly-once commands. mutation.d.mts describes the format.

/** @type {(import("./mutation.d.mts").Mutation & { readonly name: string })[]} */
export const REPLICA = [
  {
    row: 501,
    name: "a joining node commits its earlier membership",
    edits: [["rejoin.ts", "if (addition !== undefined) return addition.index - 1;", ""]],
    tests: ["rejoin"],
  },
  {
    row: 502,
    name: "a joining node campaigns on an old snapshot",
    edits: [["election.ts", "if (raft.regressionGuard.isJoining(raft.log.lastIndex)) return;", ""]],
    tests: ["rejoin"],
  },
  {
    row: 503,
    name: "a snapshot is sent to its only voter",
    edits: [["node/snapshot-sends.ts", "isOnlyVoter(message.snapshot.meta.confState, message.to)", "false"]],
    tests: ["node/snapshot-sends"],
  },
  {
    row: 504,
    name: "a duplicated command is applied again",
    edits: [["replica/sessions.ts", " || session.outcomes.has(sequence)", ""]],
    tests: ["replica/replica"],
  },
  {
    row: 505,
    name: "a snapshot loses the request IDs",
    edits: [["replica/format.ts", "sessions.remember(record[1], record[2], record[3]);", "return;"]],
    tests: ["replica/replica"],
  },
  {
    row: 506,
    name: "the outcomes in a snapshot do not reach their callers",
    edits: [
      [
        "replica/outbox.ts",
        "for (const [sequence, outcome] of outcomes) this.#settle(sequence, outcome);",
        "",
      ],
    ],
    tests: ["replica/replica"],
  },
  {
    row: 507,
    name: "commands wait for their timer after a leader change",
    edits: [["replica/replica.ts", "this.#outbox.markAllDue();", ""]],
    tests: ["replica/replica"],
  },
  {
    row: 508,
    name: "a request ID is evicted within the retry window",
    edits: [["replica/sessions.ts", "if (retention.evicted >= retention.released) return;", ""]],
    tests: ["replica/retry-window.slow"],
  },
  {
    row: 509,
    name: "a command is sent in format 1",
    edits: [["replica/replica.ts", "if (format === 1) this.#request", "if (false) this.#request"]],
    tests: ["replica/retry-window.slow"],
  },
  {
    row: 510,
    name: "an asynchronous restore is not awaited",
    edits: [["replica/replicated-state.ts", "return isPromise(restoring)", "return false"]],
    tests: ["replica/replicated-state"],
  },
  {
    row: 511,
    name: "a stopping leader picks a transferee that is down",
    edits: [["replica/leadership.ts", "await node.propose(new Uint8Array(), options);", ""]],
    tests: ["replica/replica"],
  },
  {
    row: 512,
    name: "an exception is fatal in entries from before format 3",
    edits: [["replica/replicated-state.ts", "isStrict = format >= 3", "isStrict = true"]],
    tests: ["replica/format-upgrade"],
  },
  {
    row: 513,
    name: "the format changes while an older member remains",
    edits: [["replica/format-upgrade.ts", " || hasOlderMember(tables)) return false", ") return false"]],
    tests: ["replica/format-upgrade"],
  },
  {
    row: 514,
    name: "a persistent machine resumes from another member's receipts",
    edits: [["replica/receipts.ts", "content?.nodeId === this.#owner.nodeId", "content !== null"]],
    tests: ["replica/receipts"],
  },
  {
    row: 515,
    name: "a persistent machine applies its last entry again",
    edits: [["replica/replicated-state.ts", "receipts.resumeIndex + 1 -", "receipts.resumeIndex -"]],
    tests: ["replica/receipts"],
  },
  {
    row: 531,
    name: "stop does not wait for pending commands",
    edits: [["replica/replica.ts", "await this.#drain();", ""]],
    tests: ["replica/operations"],
  },
  {
    row: 532,
    name: "ready takes a removed member of the same name for this one",
    edits: [["replica/replica.ts", "get(self.nodeId)?.isLearner", "named(self.id)?.isLearner"]],
    tests: ["replica/operations"],
  },
];
