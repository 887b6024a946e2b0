import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { EntryType, MemoryStorage, Message, MessageType, NONE, parseNodeId } from "@kv/raft";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../runtime/clock.ts";
import { memberConfig, rememberingLogger, temporaryDirectory } from "../../test/support/server.ts";
import { hashOf } from "./log-digest.ts";
import { DivergenceCheck, type DivergenceContext } from "./log-divergence.ts";
import { openLogId } from "../datadir/markers.ts";

const [A, B, C] = [parseNodeId("a"), parseNodeId("b"), parseNodeId("c")];
const [X, Y] = ["1".repeat(16), "2".repeat(16)];

test.each([null, B])("a stored log ID does not survive a start as %s", async (member) => {
  await using directory = await temporaryDirectory();
  const context = { fileSystem: nodeFileSystem, paths: pathsOf(directory.path) };
  await (await openLogId(context, A)).save({ member: A, logId: X });
  const stored = [];
  for (const id of [A, member, A]) stored.push((await openLogId(context, id)).stored);
  expect(stored).toEqual([X, null, null]);
});

test("a member adopts a log ID only from a healthy peer of its cluster whose log does not differ", async () => {
  const reports = [
    { 2: "2:another" },
    { healthy: "false" },
    { member: "c" },
    { cluster: "b2" },
    { logId: Y },
  ];
  let nowMs = 0;
  const check = await checkOf([() => ({ member: B, healthy: "true", logId: X, ...reports.shift() })], {
    clock: { ...systemClock, now: () => (nowMs += 1_000) },
    leader: () => B,
    isHealthy: () => true,
  });
  const learn = () => (check.learnLogId(1), check.logId.value);
  expect(await vi.waitUntil(learn, { timeout: 20_000, interval: 5 })).toBe(Y);
});

const LONGER = { 900: "9:b" };
const SHORTER = { logId: "none", commit: "200", syncMs: "NaN", healthy: "false" };

test.each<[string, string, object, object | null, Partial<DivergenceContext>?]>([
  ["is ignored", "the third voter lacks its entries too", LONGER, SHORTER],
  ["is ignored", "a sample differs that only it has taken", { 100: "9:b" }, null],
  ["waits", "the third voter is down", LONGER, null],
  ["passes", "the third voter has its entries", LONGER, { ...SHORTER, commit: "900" }],
  ["passes", "the third voter has another log", LONGER, { ...SHORTER, 2: "2:another" }],
  ["passes", "the third voter runs kv 1.2", LONGER, {}],
  ["passes", "the third voter runs etcd", LONGER, null, { isEtcd: (id) => id === C }],
  ["passes", "the third member is a learner", LONGER, SHORTER, { learners: () => [C] }],
  ["passes", "this member has no data", LONGER, null, { started: { id: A, memory: new MemoryStorage() } }],
  ["passes", "it is the leader", LONGER, null, { leader: () => B }],
  ["passes", "its log is shorter", { 1: "1:b" }, null],
  ["passes", "the logs have a common entry", { ...LONGER, 100: `2:${hashOf("")}` }, null],
])("without a quorum, a peer on kv 1.2 %s if %s", async (expected, _, older, third, overrides = {}) => {
  let [nowMs, isDelivered] = [0, false];
  const rounds: (() => void)[] = [];
  const { guard } = await checkOf([() => older, () => third], {
    clock: { ...systemClock, now: () => nowMs, after: (_ms, resume) => (rounds.push(resume), () => {}) },
    deliver: () => void (isDelivered = true),
    ...overrides,
  });
  const vote = new Message(MessageType.Vote, A, B, 10);
  guard.handshake(B, "unknown");
  guard.holds(vote);
  const settle = () =>
    vi.waitUntil(() => isDelivered || (expected !== "passes" && rounds.length > 0), 20_000);
  for (nowMs of [0, 9_000, 11_000]) {
    rounds.pop()?.();
    await settle();
    expect(guard.holds(vote)).toBe(expected === "is ignored" || (expected === "waits" && nowMs < 10_000));
  }
});

test.each([
  ["peer-log-unverified", "has no entry in common", LONGER],
  ["peer-log-differs", "has a different entry", { 100: "9:b" }],
])("a member logs only %s if a peer on kv 1.2 %s", async (code, _, older) => {
  const lines: string[] = [];
  const { guard } = await checkOf([() => older, () => SHORTER], {
    clock: { ...systemClock, after: () => () => {} },
    logger: rememberingLogger(lines),
  });
  guard.handshake(B, "unknown");
  guard.holds(new Message(MessageType.Vote, A, B, 10));
  await vi.waitUntil(() => lines.length > 0, 20_000);

  expect(lines).toStrictEqual([expect.stringContaining(`[code=${code} `)]);
});

/** The check of A, which has committed the entries 2 to 200. B and C respond with `reports`, or not at all for null. */
async function checkOf(reports: (() => object | null)[], overrides: Partial<DivergenceContext>) {
  const members = await Promise.all(
    reports.map(async (next, at) => {
      const peer = createServer((_request, response) => {
        const fields = next();
        if (fields === null) return response.destroy();
        const { cluster, ...report } = { cluster: "a1", ...fields };
        return response.setHeader("X-Etcd-Cluster-ID", cluster).end(JSON.stringify(report));
      }).listen(0, "127.0.0.1");
      onTestFinished(() => void peer.close());
      await once(peer, "listening");
      const peerUrls = [`http://127.0.0.1:${(peer.address() as AddressInfo).port}`];
      return { id: [B, C][at]!, name: "", peerUrls, clientUrls: [] };
    }),
  );
  const memory = new MemoryStorage();
  for (let index = 1; index <= 200; index++)
    memory.append([{ index, term: 2, type: EntryType.Normal, data: null }]);
  memory.setHardState({ term: 2, vote: NONE, commit: 200 });
  memory.compact(1);
  return new DivergenceCheck({
    id: A,
    clusterId: parseNodeId("a1"),
    clock: systemClock,
    config: { ...memberConfig(""), electionMs: 20_000 },
    started: { id: A, memory },
    members: () => members,
    leader: () => NONE,
    learners: () => [],
    random: () => 0,
    isEtcd: () => false,
    isHealthy: () => false,
    isCancelled: () => false,
    logger: rememberingLogger([]),
    deliver() {},
    onFatal: (error) => expect.unreachable(String(error)),
    ...overrides,
  });
}
