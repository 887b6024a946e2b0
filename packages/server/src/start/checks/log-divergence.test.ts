import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { EntryType, MemoryStorage, NONE, parseNodeId } from "@kv/raft";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { expect, test, vi } from "vitest";
import { systemClock } from "../../runtime/clock.ts";
import { memberConfig, rememberingLogger, temporaryDirectory } from "../../server.test.support.ts";
import { DivergenceCheck } from "./log-divergence.ts";
import { openLogId } from "./log-id.ts";

const [A, B] = [parseNodeId("a"), parseNodeId("b")];
const [X, Y] = ["1".repeat(16), "2".repeat(16)];

test.each([null, B])("a stored log ID does not survive a start as %s", async (member) => {
  await using directory = await temporaryDirectory();
  const context = { fileSystem: nodeFileSystem, paths: pathsOf(directory.path) };
  await (await openLogId(context, A))!.save({ member: A, logId: X });
  const stored = [];
  for (const id of [A, member, A]) stored.push((await openLogId(context, id))!.stored);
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
  await using peer = createServer((_request, response) => {
    const report = { cluster: "a1", member: B, healthy: "true", logId: X, ...reports.shift() };
    response.setHeader("X-Etcd-Cluster-ID", report.cluster).end(JSON.stringify(report));
  }).listen(0, "127.0.0.1");
  await once(peer, "listening");
  const memory = new MemoryStorage();
  memory.append([1, 2].map((index) => ({ index, term: 2, type: EntryType.Normal, data: null })));
  memory.setHardState({ term: 2, vote: NONE, commit: 2 });
  memory.compact(1);
  let nowMs = 0;
  const check = new DivergenceCheck({
    id: A,
    clusterId: parseNodeId("a1"),
    clock: { ...systemClock, now: () => (nowMs += 1_000) },
    config: memberConfig(""),
    started: { id: A, memory },
    members: () => [
      {
        id: B,
        name: "b",
        peerUrls: [`http://127.0.0.1:${(peer.address() as AddressInfo).port}`],
        clientUrls: [],
      },
    ],
    leader: () => B,
    learners: () => [],
    random: () => 0,
    isEtcd: () => false,
    isHealthy: () => true,
    isCancelled: () => false,
    logger: rememberingLogger([]),
    deliver() {},
    onFatal: (error) => expect.unreachable(String(error)),
  });
  const learn = () => (check.learnLogId(1), check.logId.value);
  expect(await vi.waitUntil(learn, { timeout: 20_000, interval: 5 })).toBe(Y);
});
