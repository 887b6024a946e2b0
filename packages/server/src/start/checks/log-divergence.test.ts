import { once } from "node:events";
import { createServer } from "node:http";
import { EntryType, MemoryStorage, Message, MessageType, NONE, parseNodeId, RawNode } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../runtime/clock.ts";
import { memberConfig, rememberingLogger } from "../../server.test.support.ts";
import { DivergenceCheck, firstDifference, digestLog, findConflict } from "./log-divergence.ts";

function logOf(length: number, commit: number, text: (index: number) => string): MemoryStorage {
  const log = new MemoryStorage();
  log.setHardState({ term: 2, vote: NONE, commit });
  const entries = Array.from({ length }, (_, i): Entry => {
    return { index: i + 1, term: 2, type: EntryType.Normal, data: Buffer.from(text(i + 1)) };
  });
  log.append(entries);
  return log;
}

test("logs with equal terms differ exactly where their payloads differ", () => {
  const own = digestLog(logOf(20, 20, (index) => `request ${index}`));
  const same = digestLog(logOf(30, 25, (index) => `request ${index}`));
  const other = digestLog(logOf(30, 30, (index) => (index < 5 ? `request ${index}` : `another ${index}`)));

  expect(firstDifference(own, same)).toBeNull();
  expect(firstDifference(same, own)).toBeNull();
  expect(firstDifference(own, other)).toBe(5);
  expect(firstDifference(own, {})).toBeNull();
});

test("short logs that start at a high index, as after a restore, differ after an equal first entry", () => {
  const own = logOf(720, 720, String);
  const other = logOf(720, 720, (index) => (index < 703 ? String(index) : "another"));
  own.compact(700);
  other.compact(700);

  expect(firstDifference(digestLog(own), digestLog(other))).toBe(703);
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

test("different member names in the bootstrap entries are not a divergence", () => {
  expect(firstDifference(digestLog(startedWith("s1, 1")), digestLog(startedWith("0, s2")))).toBeNull();
});

test("the digest omits uncommitted entries, which a leader may replace", () => {
  expect(Object.keys(digestLog(logOf(9, 3, String)))).toStrictEqual(["1", "2", "3"]);
});

test("the digest of a paused leader omits its stale entries after it learns a higher commit index", () => {
  const log = logOf(9, 3, String);
  const id = parseNodeId("a");
  const node = new RawNode({ id, storage: log, random: () => 0 });
  const entries = [4, 5, 6].map((index): Entry => ({ index, term: 3, type: EntryType.Normal, data: null }));

  const append = new Message(MessageType.App, id, parseNodeId("b"), 3);
  node.step(Object.assign(append, { index: 3, logTerm: 2, entries, commit: 6 }));

  expect(node.status().commit).toBe(6);
  expect(Object.keys(digestLog(log))).toStrictEqual(["1", "2", "3"]);
});

test("logs compacted at different indexes are sampled at the same indexes", () => {
  const [short, long] = [logOf(3_000, 3_000, String), logOf(3_000, 3_000, String)];
  short.compact(700);

  expect(Object.keys(digestLog(short)).slice(63)).toStrictEqual(["764", "1024", "1536", "2048", "2560"]);
  expect(Object.keys(digestLog(long)).slice(62)).toStrictEqual([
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
  ["both peers, without a leader", { b: 5, c: 5 }, NONE, B],
  ["both peers, while it is the leader", { b: 5, c: 5 }, parseNodeId("a"), B],
  ["only the leader of two peers", { b: 5, c: null }, B, null],
  ["the only responding peer, which leads", { b: 5 }, B, B],
  ["the only responding peer, which does not lead", { b: 5 }, NONE, null],
  ["no peer", { b: null, c: null }, B, null],
])("a member that differs from %s", (_name, differences, leader, expected) => {
  const ids = { b: B, c: C };
  const compared = Object.entries(differences).map(([name, difference]) => ({
    id: name === "b" ? ids.b : ids.c,
    difference,
  }));

  expect(findConflict(compared, leader)?.id ?? null).toBe(expected);
});

/** Creates the check of member C, whose only peer B leads and responds with `hash` for entry 1. */
async function checkAgainst(hash: string, clusterOfOther = "a1") {
  const other = createServer((_request, response) => {
    response.setHeader("X-Etcd-Cluster-ID", clusterOfOther);
    response.end(JSON.stringify({ 1: hash }));
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void other.close());
  await once(other, "listening");
  const address = other.address();
  if (address === null || typeof address === "string") throw new Error("no port was given");
  const errors: unknown[] = [];
  const delivered = Promise.withResolvers<Message>();
  const check = new DivergenceCheck({
    id: C,
    clusterId: parseNodeId("a1"),
    clock: {
      ...systemClock,
      after: (_delayMs, callback) => {
        queueMicrotask(callback);
        return () => {};
      },
    },
    config: memberConfig(""),
    digest: () => ({ 1: "2:own" }),
    leader: () => B,
    members: () => [{ id: B, name: "b", peerUrls: [`http://127.0.0.1:${address.port}`], clientUrls: [] }],
    isCancelled: () => false,
    logger: rememberingLogger([]),
    isRestart: true,
    deliver: delivered.resolve,
    onFatal: (error) => void errors.push(error),
  });
  return { check, errors, delivered: delivered.promise };
}

test.each([
  ["another cluster at the leader's old URL is ignored", "b2", []],
  ["the leader of the same cluster is fatal", "a1", ["log-divergence"]],
])("a different digest from %s", async (_name, clusterOfOther, codes) => {
  const { check, errors } = await checkAgainst("2:another", clusterOfOther);

  await check.run();

  expect(errors).toMatchObject(codes.map((code) => ({ fields: { code } })));
});

test.each(["PreVoteResp", "VoteResp"] as const)("a %s waits for the first comparison only", async (type) => {
  const { check, delivered } = await checkAgainst("2:own");
  const vote = new Message(MessageType[type], C, B, 3);

  expect(check.holds(vote)).toBe(true);
  expect(check.holds(new Message(MessageType.Heartbeat, C, B, 3))).toBe(false);

  expect(await delivered).toBe(vote);
  expect(check.holds(new Message(MessageType[type], C, B, 4))).toBe(false);
});
