import { EntryType, MemoryStorage, Message, MessageType, NONE, parseNodeId, RawNode } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { expect, test } from "vitest";
import { digestLog, firstDifference, hashFirstRequest, isAnachronism } from "./log-digest.ts";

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

test("the first request names a log only once it is committed, and only while the log has its start", () => {
  const log = logOf(9, 3, String);
  expect(hashFirstRequest(log)).toBe(hashFirstRequest(logOf(1, 1, String)));
  expect(hashFirstRequest(log)).not.toBe(hashFirstRequest(logOf(9, 3, (index) => `another ${index}`)));
  expect(hashFirstRequest(startedWith("a"))).toBe(hashFirstRequest(startedWith("b")));
  expect(hashFirstRequest(logOf(9, 0, String))).toBeNull();
  expect(hashFirstRequest(logOf(9, 3, () => ""))).toBeNull();
  expect(hashFirstRequest(logOf(9, 0, String), 1)).toBe(hashFirstRequest(log));
  log.compact(1);
  expect(hashFirstRequest(log)).toBeNull();
});

test("logs without a common index differ if a later entry has an earlier term", () => {
  expect(firstDifference({ 10: "9:a" }, { 900: "2:b", logId: "none" })).toBe(900);
  expect(firstDifference({ 900: "2:b" }, { 10: "9:a" })).toBe(900);
  expect(firstDifference({ 10: "9:a" }, { 900: "9:b", 901: "10:c", logId: "1" })).toBeNull();
});

test.each([
  [{ syncMs: 4 }, {}, true],
  [{ syncMs: 6 }, { isServing: true, hasLogId: true }, false],
  [{ syncMs: 4, isServing: true }, {}, false],
  [{ syncMs: Number.NaN }, {}, false],
  [{ syncMs: Number.NaN }, { hasLogId: true }, true],
])("a longer log with %o, against a shorter one with %o, is an anachronism: %s", (long, short, expected) => {
  const end = { commit: 10, syncMs: 5, hasLogId: false, isServing: false };
  const [a, b] = [
    { ...end, commit: 900, ...long },
    { ...end, ...short },
  ];
  expect([isAnachronism(a, b), isAnachronism(b, a)]).toEqual([expected, expected]);
});
