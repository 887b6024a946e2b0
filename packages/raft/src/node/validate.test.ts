// Mistakes of programs that a compiler does not see: refused at the call, and the node goes on.

import { describe, expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { ConfChangeType, type ConfChange, type NodeId } from "../types.ts";
import { bytes, Cluster, type Member } from "./cluster.test.support.ts";
import type { NodeOptions } from "./options.ts";

async function alone(): Promise<{ one: Cluster; member: Member }> {
  const one = new Cluster(1);
  onTestFinished(() => one.stop());
  return { one, member: await one.elect() };
}

const refused = { code: "E_CONFIG" };
const ODD_IDS = ["host-2", "0", "A", "01", 2, undefined] as unknown as NodeId[];

describe("a leader that is given something odd refuses it and leads on", () => {
  test.each<[string, (member: Member) => Promise<unknown>]>([
    ["text to propose", ({ node }) => node.propose("5" as unknown as Uint8Array)],
    ["nothing to propose", ({ node }) => node.propose(undefined as unknown as Uint8Array)],
    ["wider numbers than bytes", ({ node }) => node.propose(Uint32Array.of(1_000) as unknown as Uint8Array)],
    [
      "a view without elements",
      ({ node }) => node.propose(new DataView(new ArrayBuffer(1)) as unknown as Uint8Array),
    ],
    [
      "wider numbers as pieces of the state",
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
    ["text to submit", async ({ node }) => node.submit("5" as unknown as Uint8Array)],
    [
      "text as state",
      ({ node }) =>
        node.createSnapshot({
          index: node.appliedIndex,
          confState: node.appliedConfState,
          data: "state" as unknown as Uint8Array,
          keepEntries: 0,
        }),
    ],
    ...ODD_IDS.map((id): [string, (member: Member) => Promise<unknown>] => [
      `the id ${JSON.stringify(id)}`,
      ({ node }) => node.addMember(id),
    ]),
    [
      "an odd id among several",
      ({ node }) => node.changeMembershipJointly([{ type: ConfChangeType.AddNode, nodeId: ODD_IDS[0]! }]),
    ],
    [
      "a kind of change that was mistyped",
      ({ node }) =>
        node.changeMembership({ type: undefined as never, nodeId: parseNodeId("2"), context: null }),
    ],
    [
      "text as context",
      ({ node }) => node.addMember(parseNodeId("2"), { context: "address" as unknown as Uint8Array }),
    ],
  ])("%s", async (_, give) => {
    const { one, member } = await alone();

    await expect(give(member)).rejects.toMatchObject(refused);

    member.node.submit(bytes("a"));
    await one.settle();
    expect(member.machine.values).toEqual(["a"]);
    expect(member.fatal).toEqual([]);
  });
});

test("a change of membership without a context is one that has none", async () => {
  const { one, member } = await alone();
  const change = { type: ConfChangeType.AddLearner, nodeId: parseNodeId("2") };

  const changed = member.node.changeMembership(change as ConfChange);
  await one.settle();

  expect((await changed).learners).toEqual(["2"]);
});

describe("a node does not start with", () => {
  const snapshots = { take: () => bytes(""), onError: () => {} };
  test.each<[string, Partial<Record<keyof NodeOptions, unknown>>]>([
    ["ticks of no length", { tickMs: 0 }],
    ["ticks of unknown length", { tickMs: Number.NaN }],
    ["a list of first members without itself", { bootstrap: [{ id: parseNodeId("2") }] }],
    ["an odd id in the list", { bootstrap: [{ id: parseNodeId("1") }, { id: ODD_IDS[0] }] }],
    ["snapshots whose errors nobody hears", { snapshots: { ...snapshots, onError: undefined } }],
  ])("%s", (_, options) => {
    expect(() => new Cluster(1, options as Partial<NodeOptions>)).toThrow(expect.objectContaining(refused));
  });
});
