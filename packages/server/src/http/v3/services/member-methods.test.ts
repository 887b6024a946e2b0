// The codes and texts are those of etcd 3.5. apps/kvd/test/etcd/v3-members.test.ts runs several members.

import { expect, test, vi } from "vitest";
import { MemberError } from "../../../api/server-api.ts";
import { checkReachableFrom } from "../../../cluster/reconfig-check.ts";
import { V3Client } from "../../../../test/support/http/v3-client.ts";

const [FIRST, SECOND, OWN] = [["http://127.0.0.1:3"], ["http://127.0.0.1:4"], ["http://127.0.0.1:1"]];
const MOVE = "/maintenance/transfer-leadership";

async function start() {
  const { v3, root } = await V3Client.withUsers();
  const { server } = v3.api;
  await server.updateMember(server.id, OWN);
  const call = (name: string, body: object) =>
    v3.post(name === MOVE ? name : `/cluster/member/${name}`, body, root);
  return { v3, server, call, self: String(BigInt(`0x${server.id}`)) };
}

test("a learner is added, updated and removed, with an audit record for each change", async () => {
  const { v3, server, call, self } = await start();
  const { member, members } = await call("add", { peerURLs: FIRST, isLearner: true });
  const [id] = server.learners();
  expect(member).toEqual({ ID: String(BigInt(`0x${id}`)), peerURLs: FIRST, isLearner: true });
  expect(members).toContainEqual(member);
  expect(server.maintenance.learner(id!)).toEqual({ autoPromote: false });

  const updated = await call("update", { ID: member.ID, peerURLs: SECOND });
  expect(updated["members"]).toContainEqual({ ...member, peerURLs: SECOND });
  expect(await call("remove", { ID: member.ID })).toMatchObject({ members: [{ ID: self }] });
  expect(v3.records.slice(-3)).toMatchObject(
    [{ id, peerURLs: FIRST, isLearner: true }, { id, peerURLs: SECOND }, { id }].map((details) => ({
      user: "root",
      outcome: "ok",
      details,
    })),
  );
});

test("a rejected call has etcd's error, is audited as failed and changes nothing", async () => {
  const { v3, server, call, self } = await start();
  const { ID } = (await call("add", { peerURLs: FIRST, isLearner: true }))["member"];
  const before = server.members();
  const cases: [string, object, number, string][] = [
    ["add", {}, 3, "given member URLs are invalid"],
    ["add", { peerURLs: OWN, isLearner: true }, 9, "Peer URLs already exists"],
    ["add", { peerURLs: SECOND, isLearner: true }, 9, "too many learner members in cluster"],
    ["update", { ID, peerURLs: ["x"] }, 3, "given member URLs are invalid"],
    ["update", { ID: 7, peerURLs: SECOND }, 5, "member not found"],
    ["promote", { ID }, 9, "can only promote a learner member which is in sync with leader"],
    ["promote", { ID: self }, 9, "can only promote a learner member"],
    ["remove", {}, 5, "member not found"],
    ["remove", { ID: self }, 2, "re-configuration failed due to not enough started members"],
    [MOVE, { targetID: ID }, 9, "bad leader transferee"],
  ];
  for (const [name, body, code, text] of cases) {
    expect(await call(name, body)).toMatchObject({ code, message: `etcdserver: ${text}` });
    expect(v3.records.pop(), text).toMatchObject({ outcome: "failed" });
  }
  expect(server.members()).toEqual(before);
});

test("a change that times out is audited with an unknown outcome", async () => {
  const { v3, server, call } = await start();
  vi.spyOn(server, "removeMember").mockRejectedValue(
    new MemberError("E_TIMEOUT", "etcdserver: request timed out"),
  );
  expect(await call("remove", { ID: 7 })).toMatchObject({
    code: 14,
    message: "etcdserver: request timed out",
  });
  expect(v3.records.at(-1)).toMatchObject({ outcome: "unknown" });
});

test("a single voter on loopback accepts a second one on loopback, and no third before that has started", async () => {
  const { server, call } = await start();
  expect(() => checkReachableFrom(["http://b.invalid:2380"], server.members())).toThrow("loopback");
  expect(await call("add", { peerURLs: FIRST })).toMatchObject({ status: 200 });
  expect(await call("add", { peerURLs: SECOND })).toMatchObject({ code: 2 });
});
