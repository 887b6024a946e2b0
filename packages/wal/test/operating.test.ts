// Runs the procedures in the operating guide of @kv/raft, whose examples are the code between the markers
// below. The members share one process, each with its own directory.

import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { ConfChangeType, EntryType, NONE, parseNodeId, Role } from "@kv/raft";
import type { ConfChange, Entry, NodeId, RaftOptions, Snapshot } from "@kv/raft";
import { runNode, systemClock, type RaftNode, type StateMachine } from "@kv/raft/node";
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  backUp,
  forceNewCluster,
  nodeFileSystem,
  openStorage,
  pathsOf,
  reopenStorage,
} from "../src/index.ts";

const clusterId = parseNodeId("c");
const [a, b, c, d, e] = ["a1", "a2", "a3", "a4", "a5"].map(parseNodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];
const nodes = new Map<NodeId, RaftNode>();
const machines = new Map<NodeId, Words>();
let dir = "";

/** A state machine that records the words it applies. */
class Words implements StateMachine {
  words: string[] = [];
  addresses = new Map<NodeId, string>();
  apply(entries: readonly Entry[]): readonly unknown[] {
    for (const { type, data } of entries) {
      if (type === EntryType.Normal && data !== null) this.words.push(Buffer.from(data).toString());
    }
    return [];
  }
  applyConfChange(change: ConfChange): ConfChange {
    if (change.context !== null) this.addresses.set(change.nodeId, Buffer.from(change.context).toString());
    return change;
  }
  restore({ data }: Snapshot): void {
    this.words = JSON.parse(Buffer.from(data!).toString()) as string[];
  }
}

beforeEach(() => {
  dir = fs.mkdtempSync(path.join(os.tmpdir(), "kv-operating-"));
});

afterEach(async () => {
  for (const node of nodes.values()) await node.stop();
  nodes.clear();
  fs.rmSync(dir, { recursive: true });
});

/** Polls until `isTrue` returns true. The test timeout bounds the wait. */
async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise((resolve) => setTimeout(resolve, 5));
}

interface Special {
  readonly machine?: Words;
  /** The applied state of a state machine that has its own storage. */
  readonly contained?: Pick<RaftOptions, "applied" | "confState">;
}

async function start(
  id: NodeId,
  firstMembers: readonly NodeId[] = [],
  { machine = new Words(), contained = {} }: Special = {},
): Promise<RaftNode> {
  const transport = {
    send: (messages: readonly { readonly to: NodeId }[]) => {
      for (const message of messages) nodes.get(message.to)?.step(message as Parameters<RaftNode["step"]>[0]);
    },
  };
  const timing = { clock: systemClock, tickMs: 20 };
  const raft = { ...contained, id, electionTick: 30, random: (n: number) => Math.floor(Math.random() * n) };
  const snapshots = {
    take: () => Buffer.from(JSON.stringify(machine.words)),
    everyEntries: 10,
    onError: (error: unknown) => expect(error).toBeUndefined(),
  };
  // example start
  const { stable, memory, isNew } = await openStorage(`${dir}/${id}`, { nodeId: id, clusterId });
  const bootstrap = firstMembers.map((member) => ({ id: member }));
  const node = runNode({
    ...timing, // `clock` and `tickMs`
    stable,
    memory,
    machine,
    transport,
    snapshots,
    raft,
    ...(isNew && bootstrap.length > 0 ? { bootstrap } : {}), // the same list on each of them
  });
  // end
  nodes.set(id, node);
  machines.set(id, machine);
  return node;
}

const leading = (): RaftNode | undefined => [...nodes.values()].find(({ role }) => role === Role.Leader);

async function leaderOf(): Promise<RaftNode> {
  await until(() => leading() !== undefined);
  return leading()!;
}

async function write(...words: string[]): Promise<void> {
  for (const word of words) {
    for (let isWritten = false; !isWritten;) {
      const leader = await leaderOf();
      isWritten = await leader.propose(Buffer.from(word), { timeoutMs: 1_000 }).then(
        () => true,
        () => false, // leadership changed
      );
    }
  }
}

async function expectWords(id: NodeId, ...words: string[]): Promise<void> {
  await until(() => machines.get(id)!.words.includes(words.at(-1)!));
  expect([...new Set(machines.get(id)!.words)]).toEqual(words);
}

async function stop(id: NodeId): Promise<void> {
  const node = nodes.get(id)!;
  nodes.delete(id);
  await node.stop();
}

const MANY = Array.from({ length: 25 }, (_, i) => `word ${i}`);

async function startThree(): Promise<void> {
  await Promise.all([a, b, c].map((id) => start(id, [a, b, c])));
  await write(...MANY);
}

test("starts, stops and restarts a member", async () => {
  await startThree();
  const node = await leaderOf();
  const others = node.appliedConfState.voters.filter((id) => id !== node.id);
  // example stop
  if (node.role === Role.Leader) await node.transferLeader(others[0]!).catch(() => {}); // it may be away, too
  await node.stop();
  // end
  nodes.delete(node.id);
  await write("while it was away");

  await start(node.id, [a, b, c]);

  await expectWords(node.id, ...MANY, "while it was away");
});

test("adds a member and removes another", async () => {
  await startThree();
  await start(d);
  const leader = await leaderOf();
  // example replace
  await leader.addMember(d); // it runs already, with an empty directory and without `bootstrap`
  await leader.changeMembership({ type: ConfChangeType.RemoveNode, nodeId: a, context: null });
  // end
  const removed = nodes.get(a)!;
  await until(() => !removed.appliedConfState.voters.includes(a));
  await stop(a);

  await write("after");

  await expectWords(d, ...MANY, "after");
  expect((await leaderOf()).appliedConfState.voters).toEqual([b, c, d]);
});

test("restarts a member after a joint configuration change", async () => {
  await start(a, [a]);
  await Promise.all([start(b), start(c), write("before")]);
  const leader = await leaderOf();
  await leader.changeMembershipJointly([b, c].map((nodeId) => ({ type: ConfChangeType.AddNode, nodeId })));
  await until(() => leader.appliedConfState.votersOutgoing.length === 0);
  await stop(a);

  const again = await start(a);

  await write("after");
  await expectWords(a, "before", "after");
  expect(again.appliedConfState.voters).toEqual([a, b, c]);
});

test("changes a member's address", async () => {
  await startThree();
  const leader = await leaderOf();
  const url = "http://10.0.0.7:7000";
  // example another address
  await leader.changeMembership({ type: ConfChangeType.UpdateNode, nodeId: b, context: Buffer.from(url) });
  // end

  await until(() => [a, b, c].every((id) => machines.get(id)!.addresses.get(b) === url));
  expect(leader.appliedConfState.voters).toEqual([a, b, c]);
});

test("replaces a member that lost its disk", async () => {
  await startThree();
  await stop(b);
  fs.rmSync(`${dir}/${b}`, { recursive: true });
  const leader = await leaderOf();
  await start(e);
  // example lost disk
  await leader.changeMembership({ type: ConfChangeType.RemoveNode, nodeId: b, context: null });
  await leader.addMember(e); // the same machine, an empty directory, a new id
  // end

  await expectWords(e, ...MANY);
  expect(leader.appliedConfState.voters).toEqual([a, c, e]);
});

test("recovers from quorum loss", async () => {
  await startThree();
  await expectWords(c, ...MANY); // writes that have not reached c would be lost
  await Promise.all([a, b, c].map(stop));
  for (const id of [a, b]) fs.rmSync(`${dir}/${id}`, { recursive: true });
  const id = c;
  // example lost majority
  const storage = await openStorage(`${dir}/${id}`, { nodeId: id, clusterId });
  await forceNewCluster(storage);
  await storage.stable.close(); // from here on start it as always
  // end

  const alone = await start(id);
  await until(() => alone.role === Role.Leader);
  await write("alone");
  await expectWords(c, ...MANY, "alone");
  expect(alone.appliedConfState.voters).toEqual([c]);
  await start(d);
  await alone.addMember(d);
  await expectWords(d, ...MANY, "alone");

  // The new membership survives a restart: replaying the log does not restore the lost members.
  await Promise.all([c, d].map(stop));
  await Promise.all([c, d].map((member) => start(member)));
  await write("together");
  await expectWords(c, ...MANY, "alone", "together");
  expect((await leaderOf()).appliedConfState.voters).toEqual([c, d]);
});

const NO = Buffer.from("no");

/** Rejects a change whose context is `NO`. */
class Stubborn extends Words {
  override applyConfChange(change: ConfChange): ConfChange {
    return NO.equals(change.context ?? new Uint8Array()) ? { ...change, nodeId: NONE } : change;
  }
}

/** Rejects adding a member without an address, except for the first member. */
class Careful extends Words {
  override applyConfChange(change: ConfChange): ConfChange {
    const isNameless =
      change.type === ConfChangeType.AddNode && change.nodeId !== a && change.context === null;
    return isNameless ? { ...change, nodeId: NONE } : change;
  }
}

test("forceNewCluster adds a backup's new ID with the given context", async () => {
  await start(a, [a]);
  await write("kept");
  await stop(a);
  const target = pathsOf(`${dir}/copy`);
  await backUp(
    { source: pathsOf(`${dir}/${a}`), target },
    { fileSystem: nodeFileSystem, random: (bytes) => crypto.getRandomValues(bytes) },
  );
  const storage = await reopenStorage(target);
  const id = storage.metadata.nodeId;

  await forceNewCluster(storage, { context: Buffer.from("http://10.0.0.7:7000") });

  const machine = new Careful();
  const { stable, memory } = storage;
  const raft = { id, random: () => 0 };
  nodes.set(
    id,
    runNode({ clock: systemClock, tickMs: 20, stable, memory, machine, raft, transport: { send: () => {} } }),
  );
  await write("after");
  expect([machine.words, nodes.get(id)!.appliedConfState.voters]).toEqual([
    expect.arrayContaining(["kept", "after"]),
    [id],
  ]);
});

test("recovers from quorum loss after the state machine rejected a removal", async () => {
  await Promise.all([a, b, c].map((id) => start(id, [a, b, c], { machine: new Stubborn() })));
  await write("before"); // a leader accepts changes only after applying an entry of its term
  const removal = { type: ConfChangeType.RemoveNode, nodeId: b, context: NO };
  await expect((await leaderOf()).changeMembership(removal)).rejects.toMatchObject({ code: "E_CONF_CHANGE" });
  await write("behind it");
  await expectWords(c, "before", "behind it");
  await Promise.all([a, b, c].map(stop));
  const storage = await openStorage(`${dir}/${c}`, { nodeId: c, clusterId });

  await forceNewCluster(storage);

  await storage.stable.close();
  const alone = await start(c, [], { machine: new Stubborn() });
  await write("alone");
  expect(alone.appliedConfState.voters).toEqual([c]);
});

test.each<[string, (node: RaftNode) => Promise<unknown>, readonly NodeId[]]>([
  [
    "accepted",
    (node) => node.changeMembership({ type: ConfChangeType.AddLearner, nodeId: b, context: null }),
    [b],
  ],
  [
    "refused",
    (node) =>
      expect(
        node.changeMembership({ type: ConfChangeType.AddLearner, nodeId: b, context: NO }),
      ).rejects.toMatchObject({ code: "E_CONF_CHANGE" }),
    [],
  ],
  ["joint", (node) => node.changeMembershipJointly([{ type: ConfChangeType.AddLearner, nodeId: b }]), [b]],
])("restarts a durable state machine from a membership event: %s", async (_, change, learners) => {
  const node = await start(a, [a], { machine: new Stubborn() });
  await write("before");
  const events: NonNullable<Special["contained"]>[] = [];
  node.on("membership", (confState) => events.push({ applied: node.appliedIndex, confState }));
  await change(node);
  await stop(a);

  const again = await start(a, [], { machine: new Stubborn(), contained: events[0]! });

  await write("after");
  expect(again.appliedConfState.learners).toEqual(learners);
});

test("the guide contains these examples verbatim", () => {
  const source = fs.readFileSync(import.meta.filename, "utf8");
  const examples = [...source.matchAll(/ \/\/ example [a-z ]+\n([^]*?)\n {2}\/\/ end/g)];
  const guide = fs.readFileSync(path.join(import.meta.dirname, "../../raft/guide/operating.md"), "utf8");
  expect(examples).toHaveLength(6);
  for (const [, example] of examples) expect(guide).toContain(example!.replaceAll(/^ {2}/gm, ""));
});
