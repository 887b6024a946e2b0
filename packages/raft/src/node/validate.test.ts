// Tests that invalid arguments are rejected at the call site and do not fail the node.

import { describe, expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { ConfChangeType, type ConfChange, type NodeId } from "../types.ts";
import { bytes, Cluster, type Member } from "../../test/support/node-cluster.ts";
import type { NodeOptions } from "./options.ts";

async function alone(): Promise<{ one: Cluster; member: Member }> {
  const one = new Cluster(1);
  onTestFinished(() => one.stop());
  return { one, member: await one.elect() };
}

const rejected = { code: "E_CONFIG" };
const INVALID_IDS = ["host-2", "0", "A", "01", 2, undefined] as unknown as NodeId[];

describe("a leader keeps running after rejecting", () => {
  test.each<[string, (member: Member) => Promise<unknown>]>([
    ["a string passed to propose", ({ node }) => node.propose("5" as unknown as Uint8Array)],
    ["undefined passed to propose", ({ node }) => node.propose(undefined as unknown as Uint8Array)],
    ["a Uint32Array", ({ node }) => node.propose(Uint32Array.of(1_000) as unknown as Uint8Array)],
    ["a DataView", ({ node }) => node.propose(new DataView(new ArrayBuffer(1)) as unknown as Uint8Array)],
    [
      "a Uint32Array snapshot chunk",
      ({ node }) =>
        node.createSnapshot({
          index: node.appliedIndex,
          confState: node.appliedConfState,
          data: (async function* () {
            yield await Promise.resolve(Uint32Array.of(1_000) as unknown as Uint8Array);
          })(),
          keepEntries: 0,
        }),
    ],
    ["a string passed to submit", async ({ node }) => node.submit("5" as unknown as Uint8Array)],
    [
      "a string as snapshot data",
      ({ node }) =>
        node.createSnapshot({
          index: node.appliedIndex,
          confState: node.appliedConfState,
          data: "state" as unknown as Uint8Array,
          keepEntries: 0,
        }),
    ],
    ...INVALID_IDS.map((id): [string, (member: Member) => Promise<unknown>] => [
      `the id ${JSON.stringify(id)}`,
      ({ node }) => node.addMember(id),
    ]),
    [
      "an invalid ID in a joint change",
      ({ node }) => node.changeMembershipJointly([{ type: ConfChangeType.AddNode, nodeId: INVALID_IDS[0]! }]),
    ],
    [
      "an undefined change type",
      ({ node }) =>
        node.changeMembership({ type: undefined as never, nodeId: parseNodeId("2"), context: null }),
    ],
    [
      "a string as context",
      ({ node }) => node.addMember(parseNodeId("2"), { context: "address" as unknown as Uint8Array }),
    ],
  ])("%s", async (_, give) => {
    const { one, member } = await alone();

    await expect(give(member)).rejects.toMatchObject(rejected);

    member.node.submit(bytes("a"));
    await one.settle();
    expect(member.machine.values).toEqual(["a"]);
    expect(member.fatal).toEqual([]);
  });
});

test("accepts a membership change without a context", async () => {
  const { one, member } = await alone();
  const change = { type: ConfChangeType.AddLearner, nodeId: parseNodeId("2") };

  const changed = member.node.changeMembership(change as ConfChange);
  await one.settle();

  expect((await changed).learners).toEqual(["2"]);
});

describe("runNode rejects", () => {
  const snapshots = { take: () => bytes(""), onError: () => {} };
  test.each<[string, Partial<Record<keyof NodeOptions, unknown>>]>([
    ["a tickMs of 0", { tickMs: 0 }],
    ["a tickMs of NaN", { tickMs: Number.NaN }],
    ["a bootstrap list that omits the node", { bootstrap: [{ id: parseNodeId("2") }] }],
    ["an invalid bootstrap ID", { bootstrap: [{ id: parseNodeId("1") }, { id: INVALID_IDS[0] }] }],
    ["a snapshot policy without onError", { snapshots: { ...snapshots, onError: undefined } }],
  ])("%s", (_, options) => {
    expect(() => new Cluster(1, options as Partial<NodeOptions>)).toThrow(expect.objectContaining(rejected));
  });
});
