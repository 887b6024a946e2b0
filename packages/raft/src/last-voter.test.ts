// etcd 2.x's `--force-new-cluster` removes all voters and then adds the surviving member. Every member that
// replays such a log must end up with the same voters, in any compatibility mode. No other change may remove
// the last voter.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { id, TestNode } from "../test/support/cluster.ts";
import type { RaftOptions } from "./options.ts";
import { ConfChangeType, Role, type ConfChange } from "./types.ts";

const { AddNode, RemoveNode } = ConfChangeType;

function change(type: ConfChange["type"], nodeId: string, requestId = "0"): ConfChange {
  return { id: requestId, type, nodeId: id(nodeId), context: null };
}

describe.for(["modern", "etcd2"] as const)("with compat %s", (compat) => {
  test("F-42: a forced removal removes the last voter, and the member added next leads alone", () => {
    const node = new TestNode({ id: "2", voters: ["1"], compat });

    const removed = node.raw.applyConfChange(change(RemoveNode, "1"));
    const added = node.raw.applyConfChange(change(AddNode, "2"));
    node.raw.campaign();
    node.drain();

    expect(removed.confState.voters).toEqual([]);
    expect(added.confState.voters).toEqual(["2"]);
    expect(node.raw.status().role).toBe(Role.Leader);
  });

  test("a leader rejects a proposal to remove the last voter, with or without a request ID", () => {
    for (const requestId of ["0", "7"]) {
      const node = new TestNode({ voters: ["1"], compat }).lead();

      node.raw.proposeConfChange(change(RemoveNode, "1", requestId));
      node.drain();

      expect(node.raw.confState.voters).toEqual(["1"]);
    }
  });
});

test("F-43: the same changes produce the same configuration in every mode", async () => {
  const changes = fc.array(
    fc.record({
      id: fc.constantFrom("0", "7"),
      type: fc.constantFrom(...Object.values(ConfChangeType)),
      nodeId: fc.constantFrom("0", "1", "2", "3").map(id),
      context: fc.constant(null),
    }),
    { maxLength: 12 },
  );
  const modes: readonly Partial<RaftOptions>[] = [
    { compat: "modern" },
    { compat: "etcd2" },
    { compat: "etcd2", stepDownOnRemoval: true, disableConfChangeValidation: true, checkQuorum: true },
  ];
  const property = fc.property(changes, (log) => {
    const [first, ...others] = modes.map((mode) => {
      const node = new TestNode({ voters: ["1", "2"], ...mode });
      for (const one of log) node.raw.applyConfChange(one);
      return node.raw.confState;
    });
    for (const other of others) expect(other).toEqual(first);
  });
  await fc.assert(property, { seed: 43, numRuns: 200 });
});
