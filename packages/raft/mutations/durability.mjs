// Rows 49 to 58 of the mutation table (raft-tests.md, part IV): write ordering and durability in the driver
// and storage. mutation.d.mts describes the format.
//
// This package writes no files, so two rows are adapted. Row 52 makes the driver use a local snapshot before
// it is durable. Row 53 skips truncation in MemoryStorage.

/** @type {import("./mutation.d.mts").Mutation[]} */
export const DURABILITY = [
  {
    row: 49,
    edits: [
      [
        "node/loop.ts",
        "this.#appends.add(this.",
        `const acks = (ready.appendRequest?.responses ?? []).filter((one) => one.type === 4 && one.to !== raft.id);
    if (acks.length > 0) this.#send(acks);
    this.#appends.add(this.`,
      ],
    ],
    tests: ["node/node"],
  },
  {
    row: 50,
    edits: [
      [
        "ready.ts",
        "return log.committed !== commit || term !== this.#hardState.term || vote !== this.#hardState.vote;",
        "return log.committed !== commit || term < 0 || vote.length === 0;",
      ],
    ],
    tests: ["ready"],
  },
  {
    row: 51,
    edits: [
      [
        "ready.ts",
        "return log.committed !== commit || term !== this.#hardState.term || vote !== this.#hardState.vote;",
        "return log.committed !== commit || term < 0 || vote !== this.#hardState.vote;",
      ],
    ],
    tests: ["ready"],
  },
  {
    row: 52,
    edits: [
      [
        "node/create-snapshot.ts",
        "  let state: Uint8Array | SnapshotSource;",
        `  const isEarly = index > memory.snapshot().meta.index;
  if (isEarly) memory.createSnapshot(index, confState, data instanceof Uint8Array ? data : null);
  if (isEarly && index > request.keepEntries) memory.compact(index - request.keepEntries);
  let state: Uint8Array | SnapshotSource;`,
      ],
    ],
    tests: ["node/node"],
  },
  {
    row: 53,
    edits: [["memory-storage.ts", "this.#entries.length = this.#position(first + skipped);", ""]],
    tests: ["memory-storage"],
  },
  {
    row: 54,
    edits: [["raft.ts", "this.log.appliedTo(options.applied, 0);", ""]],
    tests: ["apply-conf-change", "ready"],
  },
  {
    row: 55,
    edits: [
      [
        "node/loop.ts",
        "#save(batch: AppendBatch): void {",
        `#save(batch: AppendBatch): void {
    this.#send(batch.responses.filter((one) => one.to !== this.#options.raft.id));`,
      ],
    ],
    tests: ["node/node"],
  },
  {
    row: 56,
    edits: [
      [
        "node/loop.ts",
        "while (!disk.isSaving && !this.#appends.isEmpty) {",
        "while (!this.#appends.isEmpty) {",
      ],
      ["node/write-serializer.ts", 'assert(!this.#isSaving, "at most one save is in flight");', ""],
    ],
    tests: ["node/node", "node/write-serializer"],
  },
  {
    row: 57,
    edits: [
      [
        "tracker.ts",
        "if (this.progresses[i]!.id === id) return this.progresses[i];",
        "if (Number(`0x${this.progresses[i]!.id}`) === Number(`0x${id}`)) return this.progresses[i];",
      ],
    ],
    tests: ["tracker", "raft-paper", "flow-control", "election"],
  },
  {
    row: 58,
    edits: [
      [
        "node/pending-proposals.ts",
        "if (term === entry.term) proposal.applied(applied);",
        "if (term >= 0) proposal.applied(applied);",
      ],
    ],
    tests: ["node/node"],
  },
];
