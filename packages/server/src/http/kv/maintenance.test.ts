import type { NodeId } from "@kv/raft";
import { expect, test } from "vitest";
import { BackupDecoder } from "../../maintenance/backup-format.ts";
import { newRequest } from "../../entries/v2/request.ts";
import type { EtcdServer } from "../../server.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";

const PEER = "http://127.0.0.1:1";

interface Body {
  readonly id: NodeId;
  readonly members: unknown;
}

async function send(server: EtcdServer, method: string, url: string, body?: object): Promise<[number, Body]> {
  const response = await checkedHandler(server)(
    fakeRequest(method, url, body && { body: JSON.stringify(body) }),
  );
  return [response.status, JSON.parse(await bodyOf(response))];
}

test.each([
  ["", true],
  ["?record=false", false],
  ["?stale=true", false],
])("GET /kv/backup%s sends a valid backup; recorded: %s", async (query, isRecorded) => {
  await using server = await startedServer();
  const index = server.etcdIndex;
  const response = await checkedHandler(server)(fakeRequest("GET", `/kv/backup${query}`));
  const decoder = new BackupDecoder();
  decoder.push(Buffer.from(await bodyOf(response)));
  expect(decoder.end()).toMatchObject({ level: 0, clusterId: server.clusterId, index });
  expect(headerOf(response, "Content-Disposition")).toMatch(/filename="kv-.*\.backup"/);
  await server.do(newRequest("QGET", "/1"));
  expect(server.metrics().lastBackupMs !== null).toBe(isRecorded);
});

test("POST /kv/verify changes neither the store nor its hash", async () => {
  await using server = await startedServer();
  const index = server.etcdIndex;
  const [, first] = await send(server, "POST", "/kv/verify");
  expect(first).toMatchObject({
    equal: true,
    members: { [server.id]: expect.stringMatching(/^[0-9a-f]{64}$/) },
  });
  expect(await send(server, "POST", "/kv/verify")).toMatchObject([200, { members: first.members }]);
  expect(server.etcdIndex).toBe(index);
});

test("POST /kv/members fails at level 0, and admits any read replicas but one learner to promote", async () => {
  await using server = await startedServer();
  const add = (port: number, fields = {}) =>
    send(server, "POST", "/kv/members", { peerURLs: [`http://127.0.0.1:${port}`], ...fields });
  expect(await add(1)).toMatchObject([409, { errorCode: 600 }]);
  await server.raiseFeatureLevel(3);

  expect(await add(2, { autoPromote: false })).toMatchObject([201, { isLearner: true, autoPromote: false }]);
  const [, learner] = await add(1);
  expect(learner).toMatchObject({ peerURLs: [PEER], isLearner: true, autoPromote: true });
  expect(await add(3)).toMatchObject([
    413,
    { errorCode: 602, cause: expect.stringContaining(`${learner.id} (${PEER})`) },
  ]);
  for (const [id, cause] of [
    [learner.id, /in sync with leader/],
    [server.id, /a learner member$/],
    ["abc", /not found/],
  ] as const)
    expect(await send(server, "POST", "/kv/members/promote", { id })).toMatchObject([
      400,
      { cause: expect.stringMatching(cause) },
    ]);
  expect(await add(3, { autoPromote: false })).toMatchObject([201, {}]);
  expect(await add(1, { autoPromote: false })).toMatchObject([400, { errorCode: 209 }]);
  expect(await add(1, { peerURLs: ["host"] })).toMatchObject([400, { errorCode: 209 }]);

  // Three learners that never start have not cost quorum, and a corrected URL keeps the learner's settings.
  await server.updateMember(learner.id, ["http://127.0.0.1:4"]);
  const [, { members }] = await send(server, "GET", "/kv/members");
  expect(members).toContainEqual(
    expect.objectContaining({ id: learner.id, isLearner: true, autoPromote: true, behind: null }),
  );
  expect(members).toContainEqual(expect.objectContaining({ id: server.id, isLearner: false, behind: 0 }));
  const memory = { usedBytes: expect.any(Number), budgetBytes: expect.any(Number), full: false };
  expect(members).toContainEqual(expect.objectContaining({ reachable: true, featureLevel: 3, memory }));
  expect(members).toContainEqual(expect.objectContaining({ reachable: false, version: null, memory: null }));
  expect(await send(server, "POST", "/kv/leader", { id: learner.id })).toMatchObject([
    400,
    { errorCode: 209 },
  ]);
});

test("POST /kv/leader succeeds for the current leader, and rejects a transfer without a transferee", async () => {
  await using server = await startedServer();
  expect(await send(server, "POST", "/kv/leader", { id: server.id })).toMatchObject([
    200,
    { leader: server.id },
  ]);
  expect(await send(server, "POST", "/kv/leader")).toMatchObject([400, { errorCode: 209 }]);
});

test("with authentication enabled, a guest can only list the members", async () => {
  await using server = await startedServer();
  await server.do({ ...newRequest("PUT", "/2/enabled"), val: "true" });
  for (const [method, path] of [
    ["GET", "/kv/backup"],
    ["GET", "/kv/backup?stale=true"],
    ["POST", "/kv/backup/record"],
    ["GET", "/kv/files"],
    ["GET", `/kv/files/x.wal?member=${server.id}`],
    ["POST", "/kv/verify"],
    ["POST", "/kv/leader"],
    ["POST", "/kv/members"],
    ["POST", "/kv/members/promote"],
  ] as const)
    expect(await send(server, method, path)).toMatchObject([401, { errorCode: 110 }]);
  expect(await send(server, "GET", "/kv/members")).toMatchObject([200, { members: [{ name: "memory" }] }]);
});
