// Mutations 101 and up: lease reads and switching between compatibility modes. The simulator's seeds in
// sim/lease-reads catch those that no unit test can. mutation.d.mts describes the format.

/** @type {(import("./mutation.d.mts").Mutation & { readonly name: string })[]} */
export const LEASES_AND_PROFILES = [
  {
    row: 101,
    name: "the lease never expires",
    edits: [
      [
        "read-lease.ts",
        "!this.#isRevoked && this.#now - this.#heldFrom < this.#leaseTicks",
        "!this.#isRevoked && this.#heldFrom >= -this.#leaseTicks",
      ],
    ],
    tests: ["sim/lease-reads.slow"],
  },
  {
    row: 102,
    name: "a single acknowledgement renews the lease",
    edits: [
      [
        "read-index.ts",
        "reads.confirmThrough(raft.tracker.committedAck(reads.acks()))",
        "reads.confirmThrough(position)",
      ],
    ],
    tests: ["read-lease"],
  },
  {
    row: 103,
    name: "a voter forgets its promise on restart",
    edits: [["read-lease.ts", "#promisedAt = 0;", "#promisedAt = Number.NEGATIVE_INFINITY;"]],
    tests: ["read-lease"],
  },
  {
    row: 104,
    name: "campaign() overrides a voter's promise",
    edits: [["election.ts", `if (kind !== "transfer" && raft.hasPromised()) return;`, ""]],
    tests: ["sim/lease-reads.slow"],
  },
  {
    row: 105,
    name: "the lease survives TimeoutNow",
    edits: [["step-leader.ts", "if (raft.lease !== null) raft.lease.revoke();", ""]],
    tests: ["sim/lease-reads.slow"],
  },
  {
    row: 106,
    name: "a voter in etcd2 mode counts towards the lease",
    edits: [
      ["step-follower.ts", `if (compat === "etcd2") return null;`, `if (compat === "etcd2") return context;`],
    ],
    tests: ["sim/lease-reads.slow"],
  },
  {
    row: 107,
    name: "the lease starts at the response instead of the heartbeat",
    edits: [
      [
        "read-lease.ts",
        "this.#heldFrom = Math.max(this.#heldFrom, sentAt);",
        "this.#heldFrom = Math.max(sentAt, this.#now);",
      ],
    ],
    tests: ["read-lease"],
  },
  {
    row: 108,
    name: "a promise expires with its term",
    edits: [["raft.ts", "if (this.hasPromised() && !isTransferCampaign(message)) return true;", ""]],
    tests: ["read-lease"],
  },
  {
    row: 109,
    name: "a process pause does not count against the lease",
    edits: [
      [
        "node/loop.ts",
        "if (isLeaseRead) raft.elapse(this.#ticker.takePassed());",
        "if (isLeaseRead) raft.elapse(Math.min(1, this.#ticker.takePassed()));",
      ],
    ],
    tests: ["node/lease-reads"],
  },
  {
    row: 110,
    name: "the vote lease applies in etcd2 mode",
    edits: [
      [
        "raft.ts",
        `return this.options.checkQuorum && this.#compat === "modern";`,
        "return this.options.checkQuorum;",
      ],
    ],
    tests: ["election"],
  },
  {
    row: 111,
    name: "PreVote is used in etcd2 mode",
    edits: [
      [
        "raft.ts",
        `return this.options.preVote && this.#compat === "modern";`,
        "return this.options.preVote;",
      ],
    ],
    tests: ["election"],
  },
  {
    row: 112,
    name: "a pre-election continues after switching to etcd2 mode",
    edits: [["raft.ts", "if (this.role === Role.PreCandidate) this.becomeFollower(this.term, NONE);", ""]],
    tests: ["raw-node"],
  },
];
