import { once } from "node:events";
import { createServer } from "node:http";
import { EntryType, MemoryStorage, Message, MessageType, NONE, parseNodeId, RawNode } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { expect, onTestFinished, test, vi } from "vitest";
import { comparePasts, firstDifference, pastOf, whoContradicts } from "./past.ts";

function logOf(length: number, commit: number, text: (index: number) => string): MemoryStorage {
  const log = new MemoryStorage();
  log.setHardState({ term: 2, vote: NONE, commit });
  const entries = Array.from({ length }, (_, i): Entry => {
    return { index: i + 1, term: 2, type: EntryType.Normal, data: Buffer.from(text(i + 1)) };
  });
  log.append(entries);
  return log;
}

test("two logs with equal terms differ where what is in them does, and nowhere else", () => {
  const own = pastOf(logOf(20, 20, (index) => `request ${index}`));
  const same = pastOf(logOf(30, 25, (index) => `request ${index}`));
  const other = pastOf(logOf(30, 30, (index) => (index < 5 ? `request ${index}` : `another ${index}`)));

  expect(firstDifference(own, same)).toBeNull();
  expect(firstDifference(same, own)).toBeNull();
  expect(firstDifference(own, other)).toBe(5);
  expect(firstDifference(own, {})).toBeNull();
});

/** The log of a member of a new cluster. */
function startedWith(names: string): MemoryStorage {
  const log = new MemoryStorage();
  log.setHardState({ term: 2, vote: NONE, commit: 2 });
  log.append([
    { index: 1, term: 1, type: EntryType.ConfChange, data: Buffer.from(names) },
    { index: 2, term: 2, type: EntryType.Normal, data: Buffer.from("request") },
  ]);
  return log;
}

test("members that were given other names for each other at their first start are of one cluster", () => {
  expect(firstDifference(pastOf(startedWith("s1, 1")), pastOf(startedWith("0, s2")))).toBeNull();
});

test("only what is committed counts: the rest may be replaced", () => {
  expect(Object.keys(pastOf(logOf(9, 3, String)))).toStrictEqual(["1", "2", "3"]);
});

test("a leader that stood still does not count what it had left in its log when the next one has committed more", () => {
  const log = logOf(9, 3, String);
  const id = parseNodeId("a");
  const node = new RawNode({ id, storage: log, random: () => 0 });
  const entries = [4, 5, 6].map((index): Entry => ({ index, term: 3, type: EntryType.Normal, data: null }));

  const append = new Message(MessageType.App, id, parseNodeId("b"), 3);
  node.step(Object.assign(append, { index: 3, logTerm: 2, entries, commit: 6 }));

  expect(node.status().commit).toBe(6);
  expect(Object.keys(pastOf(log))).toStrictEqual(["1", "2", "3"]);
});

test("logs that were shortened at different places are compared at the same entries", () => {
  const [short, long] = [logOf(3_000, 3_000, String), logOf(3_000, 3_000, String)];
  short.compact(700);

  expect(Object.keys(pastOf(short))).toStrictEqual(["701", "1024", "1536", "2048", "2560"]);
  expect(Object.keys(pastOf(long)).slice(62)).toStrictEqual([
    "63",
    "64",
    "512",
    "1024",
    "1536",
    "2048",
    "2560",
  ]);
});

const [B, C] = [parseNodeId("b"), parseNodeId("c")];

test.each([
  ["two others that are alike", { b: 5, c: 5 }, NONE, B],
  ["two others, and follows nobody of them", { b: 5, c: 5 }, parseNodeId("a"), B],
  ["one of two, even if it leads", { b: 5, c: null }, B, null],
  ["the only one that answers, which leads", { b: 5 }, B, B],
  ["the only one that answers, which does not lead", { b: 5 }, NONE, null],
  ["nobody", { b: null, c: null }, B, null],
])("a member that differs from %s", (_name, differences, leader, expected) => {
  const ids = { b: B, c: C };
  const compared = Object.entries(differences).map(([name, difference]) => ({
    member: { id: name === "b" ? ids.b : ids.c, name },
    difference,
  }));

  expect(whoContradicts(compared, leader)?.member.id ?? null).toBe(expected);
});

test.each([
  ["a member of another cluster, where the leader was before it moved, is no reason", "b2", 0],
  ["the leader of the same cluster is one", "a1", 1],
])("%s to stop", async (_name, clusterOfOther, fatalCount) => {
  const other = createServer((_request, response) => {
    response.setHeader("X-Etcd-Cluster-ID", clusterOfOther);
    response.end('{"1":"2:another"}');
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void other.close());
  await once(other, "listening");
  const address = other.address();
  if (address === null || typeof address === "string") throw new Error("no port was given");
  const onFatal = vi.fn<(error: Error) => void>();

  await comparePasts({
    id: C,
    clusterId: parseNodeId("a1"),
    clock: {
      after: (_delayMs, callback) => {
        queueMicrotask(callback);
        return () => {};
      },
    },
    tls: null,
    own: () => ({ 1: "2:own" }),
    leader: () => B,
    members: () => [{ id: B, name: "b", peerUrls: [`http://127.0.0.1:${address.port}`], clientUrls: [] }],
    isClosing: () => false,
    onFatal,
  });

  expect(onFatal).toHaveBeenCalledTimes(fatalCount);
});
