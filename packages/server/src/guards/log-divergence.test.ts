import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { EntryType, MemoryStorage, Message, MessageType, NONE, parseNodeId } from "@kv/raft";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../runtime/clock.ts";
import { memberConfig, rememberingLogger, temporaryDirectory } from "../../test/support/server.ts";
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
    isHealthy: () => true,
  });
  const learn = () => (check.learnLogId(1), check.logId.value);
  expect(await vi.waitUntil(learn, { timeout: 20_000, interval: 5 })).toBe(Y);
});

const PEER = { member: B, logId: "none", commit: "200", syncMs: "NaN", healthy: "false" };

test.each([
  ["peer-log-unverified", "has a longer log with no entry in common", { 900: "9:b", commit: "900" }],
  ["peer-log-differs", "has a different entry", { 100: "9:b" }],
])("a member logs only %s if a peer %s", async (code, _, report) => {
  const lines: string[] = [];
  const { guard } = await checkOf([() => ({ ...PEER, ...report }), () => ({ ...PEER, member: C })], {
    isHealthy: () => true,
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
