// The audit log, `top` and the quotas, as they apply to the v3 API.

import { ErrorCode, EtcdError } from "@kv/store";
import { expect, test, vi } from "vitest";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const OVER_QUOTA = { code: 8, message: expect.stringContaining("quota") };
const OK = { status: 200 };

test("the audit log has the executed writes as paths, denials and failed logins, but no read or secret", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const recordOf = async (path: string, body: object, token?: string) => {
    const { length } = v3.records;
    await v3.post(path, body, token);
    expect(v3.records.length).toBeLessThanOrEqual(length + 1);
    return v3.records[length];
  };
  expect(await recordOf("/kv/put", { key: "a/_b", value: "secret" }, root)).toMatchObject({
    user: "root",
    operation: "POST /v3/kv/put",
    keys: ["/~relative/a/~_b"],
    deletes: [],
    index: v3.api.server.etcdIndex,
    outcome: "ok",
  });
  const compare = [{ key: "/alice/a", target: "VERSION", version: 7 }];
  const [success, failure] = [[put("/alice/a")], [{ request_txn: { success: [put("/alice/b")] } }]];
  expect(await recordOf("/kv/txn", { compare, success, failure }, alice)).toMatchObject({
    keys: ["/alice/b"],
  });
  expect(await recordOf("/kv/txn", { compare, success }, alice)).toMatchObject({
    keys: ["/alice/a"],
    index: null,
    outcome: "failed",
  });
  expect(await recordOf("/kv/deleterange", { key: "/alice/", range_end: "/alice0" }, alice)).toMatchObject({
    deletes: ["/alice"],
    details: { ranges: [["/alice/", "/alice0"]] },
    outcome: "ok",
  });
  expect(await recordOf("/lease/grant", { ID: 1, TTL: 9 }, alice)).toMatchObject({ details: { ttl: 9 } });
  await v3.post("/kv/put", { key: "/alice/l", lease: 1 }, alice);
  expect(await recordOf("/lease/keepalive", { ID: 1 }, alice)).toBeUndefined();
  expect(await recordOf("/lease/revoke", { ID: 1 }, alice)).toMatchObject({
    deletes: ["/alice/l"],
    index: v3.api.server.etcdIndex,
  });
  expect(await recordOf("/kv/range", { key: "/alice/a" }, alice)).toBeUndefined();
  expect(await recordOf("/auth/authenticate", { name: "alice", password: "secret" })).toBeUndefined();

  const denied = { outcome: "denied", index: null };
  expect(await recordOf("/kv/range", { key: "/x/a", range_end: "/x/b" }, alice)).toMatchObject({
    ...denied,
    keys: ["/x"],
  });
  expect(await recordOf("/kv/put", { key: "/x" })).toMatchObject({ ...denied, user: null, keys: ["/x"] });
  expect(await recordOf("/kv/put", { key: "/x" }, `${alice}x`)).toMatchObject({ ...denied, user: null });
  expect(await recordOf("/auth/authenticate", { name: "root", password: "secret2" })).toMatchObject(denied);

  vi.spyOn(v3.api.server.v3, "commit").mockRejectedValue(
    new EtcdError(ErrorCode.RaftInternal, "timed out", 0),
  );
  expect(await recordOf("/kv/put", { key: "/x" }, root)).toMatchObject({ keys: ["/x"], outcome: "unknown" });
  for (const secret of ["secret", btoa("secret"), root, alice])
    expect(JSON.stringify(v3.records)).not.toContain(secret);
});

test.each([
  ["/app/db/", "/app/db0", true],
  ["/ap", "/aq", true],
  ["/app/a", "/app/z", true],
  ["\0", "\0", true],
  ["/app/dc/", "/app/dc0", false],
  ["app/", "app0", false],
])("with the prefix /app/db/, a delete from %j to %j is recorded: %s", async (key, end, isRecorded) => {
  const v3 = await V3Client.start(["/app/db/"]);
  await v3.post("/kv/deleterange", { key, range_end: end });
  expect(v3.records).toHaveLength(Number(isRecorded));
});

test("top counts reads, writes and errors for their users", async () => {
  const { v3, alice } = await V3Client.withUsers();
  await v3.api.advance(10_000);
  await v3.post("/kv/range", { key: "/alice/a" }, alice);
  await v3.post("/kv/txn", { compare: [{ key: "/alice/a" }] }, alice);
  await v3.post("/kv/put", { key: "/alice/a" }, alice);
  await v3.post("/kv/put", { key: "/other" }, alice);
  const [, { clients }] = await v3.api.send("GET /kv/top", undefined, "root");
  const row = [clients]
    .flat()
    .map(Object)
    .find(({ name }) => name === "alice");
  expect([row.writes / row.requests, row.errors / row.requests]).toEqual([
    expect.closeTo(0.5, 1),
    expect.closeTo(0.25, 1),
  ]);
});

test("a full quota rejects growth in either branch and a move, but no delete or overwrite of the same size", async () => {
  const v3 = await V3Client.start();
  await v3.post("/kv/txn", { success: ["/q/a", "/q/b", "/q/b/c", "/q/d"].map((key) => put(key)) });
  await v3.api.send("PUT /kv/quotas/bytes/q", { limit: 1 });
  const compare = [{ key: "/absent" }];
  for (const txn of [
    { success: [put("/q/a", { value: "longer" })] },
    { success: [put("/q/a/child")] },
    { success: [put("/q/")] },
    { success: [put("/q")] },
    { compare, failure: [{ request_txn: { compare, failure: [put("/q/new")] } }] },
    { compare, success: [put("/q/new")], failure: [{ request_delete_range: { key: "/q/d" } }] },
  ])
    expect(await v3.post("/kv/txn", txn)).toMatchObject(OVER_QUOTA);

  const used = () => v3.api.server.usage.quotas()[0]?.used;
  const before = used();
  const keys = Array.from({ length: 20 }, (_, at) => (at % 2 === 0 ? "/q/a" : "/q/b"));
  for (const reply of await Promise.all(keys.map((key) => v3.post("/kv/put", { key, value: "w" }))))
    expect(reply).toMatchObject(OK);
  expect(used()).toBe(before);
  expect(await v3.post("/kv/put", { key: "/q/a", ignore_value: true })).toMatchObject(OK);
  expect(await v3.post("/kv/deleterange", { key: "/q/", range_end: "/q0" })).toMatchObject({ deleted: "4" });
});

test("an overwrite that another member's delete overtakes cannot exceed a full quota", async () => {
  const v3 = await V3Client.start();
  await v3.post("/kv/txn", { success: [put("/q/a"), put("/q/b")] });
  await v3.api.send("PUT /kv/quotas/bytes/q", { limit: 1 });
  // The gate does not count deletes in flight, so it sees this one no more than another member's.
  const replies = await Promise.all([
    v3.post("/kv/deleterange", { key: "/q/a" }),
    v3.post("/kv/put", { key: "/q/a", value: "w" }),
  ]);
  expect(replies).toMatchObject([OK, OVER_QUOTA]);
});

test("a lease quota counts concurrent grants, and those that Lock makes", async () => {
  const { v3, alice } = await V3Client.withUsers();
  await v3.admin("PUT /kv/quotas/leases/alice", { limit: 2 });
  const replies = await Promise.all([1, 2, 3].map((ID) => v3.post("/lease/grant", { ID, TTL: 60 }, alice)));
  expect(replies).toMatchObject([OK, OK, OVER_QUOTA]);
  expect(await v3.post("/lock/lock", { name: btoa("/alice/lock") }, alice)).toMatchObject(OVER_QUOTA);
  await v3.post("/lease/revoke", { ID: 1 }, alice);
  expect(await v3.post("/lease/grant", { TTL: 60 }, alice)).toMatchObject(OK);
});

test("the end of a lease leaves only the directories that its owner may not write", async () => {
  const { v3, alice } = await V3Client.withUsers();
  await v3.setRole("alice", ["/*"], ["/alice/*", "/config/prod/alice/*"]);
  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, alice);
  const keys = ["/alice/job/1", "/config/prod/alice/job/1"];
  await v3.post("/kv/txn", { success: keys.map((key) => put(key, { lease: 1 })) }, alice);
  await v3.post("/lease/revoke", { ID: 1 }, alice);
  await v3.api.advance(500);
  expect(["/1", "/1/config/prod"].map((path) => v3.api.server.names(path))).toEqual([["config"], []]);
});
