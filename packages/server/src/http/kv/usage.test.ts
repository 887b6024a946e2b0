import { Socket } from "node:net";
import { expect, test } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { KeyMetrics } from "../v2/keys/key-metrics.ts";
import { routesOf, set, TestApi } from "../../../test/support/http/api.ts";

const rejectedBy = (name: string) => [403, { cause: expect.stringContaining(`quota of ${name}:`) }];

test("an exceeded quota rejects growth on every route, and nothing else", async () => {
  await using api = await TestApi.start();
  await api.txn({ writes: [set("/app/k"), set("/app/long", { value: "x".repeat(130) })] });
  await api.send("PUT /kv/quotas/bytes/app", { limit: 1 });
  const growing: [string, (object | string)?][] = [
    ["PUT /v2/keys/app/_hidden?value=v"],
    ["PUT /v2/keys/app/k?value=longer&prevValue=v"],
    ["PUT /v2/keys/app/dir?dir=true"],
    ["PUT /v2/keys/app/new?refresh=true&ttl=9&prevExist=false"],
    ["POST /v2/keys/app?value=v"],
    ["PUT /kv/raw/app/new", "v"],
    ["POST /kv/txn", { writes: [set("/other"), set("//app/new")] }],
    ["POST /kv/txn", { writes: [set("/app", { op: "append" })] }],
  ];
  for (const [line, body] of growing)
    expect(await api.send(line, body), line).toMatchObject(rejectedBy("/app"));
  const others: typeof growing = [
    ["PUT /v2/keys/app/k?value=w"],
    ["PUT /v2/keys/app/k?refresh=true&ttl=9"],
    ["PUT /v2/keys/app?dir=true&prevExist=true&ttl=9"],
    ["PUT /kv/raw/app/long", "x".repeat(120)],
    ["POST /kv/txn", { writes: [set("/app/j"), { op: "delete", key: "/app/k" }] }],
    ["DELETE /v2/keys/app/j"],
    ["PUT /v2/keys/apple?value=v"],
    ["DELETE /kv/quotas/bytes/app"],
    ["PUT /kv/raw/app/new", "v"],
  ];
  for (const [line, body] of others) expect((await api.send(line, body))[0], line).toBeLessThan(300);
  expect(api.server.metrics().quotas?.rejected).toBe(growing.length);
});

test("concurrent writes fill the tightest of nested quotas without exceeding it, and a delete frees it", async () => {
  await using api = await TestApi.start();
  await api.send("PUT /kv/quotas/bytes/", { limit: 10_000 });
  await api.send("PUT /kv/quotas/bytes/a", { limit: 20_000 });
  for (let round = 0; round < 2; round++) {
    await api.send("DELETE /v2/keys/a?recursive=true");
    await api.send("PUT /v2/keys/a?dir=true");
    const replies = await Promise.all(Array.from({ length: 50 }, () => api.send("POST /v2/keys/a?value=v")));
    expect(replies.at(-1)).toMatchObject(rejectedBy("/"));
    expect(api.server.usage.quotas()[0]?.used).toSatisfy((used: number) => used > 9_700 && used <= 10_000);
  }
  await api.advance(1_000);
  expect(api.lines.join("\n")).toContain("80% of a quota");
});

test.each([
  ["a failed comparison", "PUT /v2/keys/app/k?prevValue=other&value=", 412],
  ["a failed check", "POST /kv/txn", 412],
])("a write that ends in %s returns its reservation to the quota", async (_name, line, status) => {
  await using api = await TestApi.start();
  await api.txn({ writes: [set("/app/k")] });
  await api.send("PUT /kv/quotas/bytes/app", { limit: 10_000 });
  const value = "x".repeat(6_000);
  const writes = [set("/app/k", { value })];

  for (let attempt = 0; attempt < 2; attempt++) {
    const reply = line.startsWith("PUT")
      ? api.send(line + value)
      : api.txn({ checks: [{ key: "/app/k", exists: false }], writes });
    expect((await reply)[0]).toBe(status);
  }

  expect((await api.txn({ writes }))[0]).toBe(200);
});

test("a lease quota limits one user until its leases expire or are revoked", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const rootLease = await api.grant(60, "root");
  await api.send("PUT /kv/quotas/leases/alice", { limit: 600 }, "root");
  await api.grant(1, "alice");
  const grants = await Promise.allSettled(
    Array.from({ length: 610 }, () => api.server.leases.grant(60, "alice")),
  );
  expect(grants.filter(({ status }) => status === "fulfilled")).toHaveLength(599);
  expect(await api.send("POST /kv/leases", { ttl: 60 }, "alice")).toMatchObject(rejectedBy("user alice"));
  await api.advance(3_000);
  await api.txn({ writes: [set("/alice/k", { lease: await api.grant(60, "alice") })] }, "alice");
  expect((await api.server.usage.top()).clients[0]).toMatchObject({
    name: "alice",
    leases: 600,
    errors: 0.1,
  });

  expect(await api.send("DELETE /kv/leases?user=alice", undefined, "root")).toEqual([200, { revoked: 600 }]);
  expect(api.server.leases.local.all()).toMatchObject([{ id: rootLease }]);
  expect(api.server.peek("/1/alice/k")).toBeNull();
});

test("an exceeded quota admits one small, expiring claim for each item of a queue", async () => {
  await using api = await TestApi.start();
  await api.txn({ writes: [set("/q/items/1"), set("/q/items/2")] });
  await api.send("PUT /kv/quotas/bytes/q", { limit: 0 });
  const [claim, orphan] = [set("/q/claims/1", { ttl: 9 }), set("/q/claims/3", { ttl: 9 })];
  for (const writes of [
    [set("/q/claims/1")],
    [{ ...claim, value: "x".repeat(65) }],
    [claim, set("/q/k")],
    [orphan],
  ])
    expect(await api.txn({ writes })).toMatchObject(rejectedBy("/q"));
  expect(await api.send("PUT /v2/keys/q/claims/2?value=v")).toMatchObject(rejectedBy("/q"));

  expect((await api.txn({ writes: [claim, { op: "delete", key: "/q/claim-tickets/a" }] }))[0]).toBe(200);
  expect((await api.send("PUT /v2/keys/q/claims/2?value=v&ttl=9&prevExist=false"))[0]).toBe(201);
  expect((await api.txn({ checks: [{ key: "/q/items/3", exists: true }], writes: [orphan] }))[0]).toBe(412);
});

test("revokes the leases of a deleted user, but rejects a misspelled name", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const revoke = (user: string) => api.send(`DELETE /kv/leases?user=${user}`, undefined, "root");
  expect(await revoke("alice")).toEqual([200, { revoked: 0 }]);
  expect(await revoke("alcie")).toMatchObject([400, { cause: "user alcie does not exist" }]);
  await api.grant(60, "alice");
  await api.send("DELETE /v2/auth/users/alice", undefined, "root");
  expect(await revoke("alice")).toEqual([200, { revoked: 1 }]);
});

test("a stalled upload counts for its user", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const headers = { authorization: `Basic ${btoa("alice:secret")}`, "content-length": "7" };
  const request = {
    ...fakeRequest("PUT", "/v2/keys/alice/k", { headers, body: "" }),
    socket: new Socket(),
    latin1: () => new Promise<string>(() => undefined),
  };
  void api.handler(request);
  await expect
    .poll(async () => (await api.server.usage.top()).clients, { timeout: 10_000 })
    .toContainEqual(expect.objectContaining({ name: "alice", connections: 1 }));
});

test("rejects invalid quota requests", async () => {
  await using api = await TestApi.start(0);
  const codeOf = async (line: string, body?: object) => (await api.send(line, body))[1]["errorCode"];
  expect(await codeOf("PUT /kv/quotas/bytes/a", { limit: 1 })).toBe(600);
  await api.send("PUT /kv/level", { level: 3 });
  for (const path of ["bytes", "bytes/a/../b", "bytes/%ff", "leases/unknown"])
    expect(await codeOf(`PUT /kv/quotas/${path}`, { limit: 1 }), path).toBe(209);
  expect(await codeOf("PUT /kv/quotas/bytes/a", { limit: -1 })).toBe(209);
  expect(await codeOf("DELETE /kv/quotas/bytes/a")).toBe(100);
  expect(await codeOf("DELETE /kv/leases")).toBe(209);
});

test("reports the largest children, including hidden ones", async () => {
  await using api = await TestApi.start();
  for (let start = 100; start < 400; start += 100) {
    const lengths = Array.from({ length: 100 }, (_, i) => start + i);
    await api.txn({ writes: lengths.map((length) => set(`/_h/${length}`, { value: "x".repeat(length) })) });
  }
  expect((await api.send("GET /kv/usage"))[1]).toMatchObject({
    keys: 300,
    children: [{ key: "/_h", keys: 300 }],
  });
  expect((await api.send("GET /kv/usage/_h"))[1]).toMatchObject({
    childCount: 300,
    children: Array.from({ length: 100 }, (_, i) => ({ key: `/_h/${399 - i}`, dir: false })),
  });
  expect(await api.send("GET /kv/usage/missing")).toMatchObject([404, { cause: "/missing" }]);
});

test("a user sees the usage and quotas of what it may read, and no hidden name", async () => {
  await using api = await TestApi.start();
  await api.txn({ writes: ["/alice/k", "/alice/_h/k", "/alice2/k"].map((key) => set(key)) });
  await api.enableAuth();
  for (const path of ["", "alice", "alice/_h/d", "alice/new", "alice2"])
    await api.send(`PUT /kv/quotas/bytes/${path}`, { limit: 9_000 }, "root");
  for (const user of ["alice", "root"]) await api.send(`PUT /kv/quotas/leases/${user}`, { limit: 1 }, "root");

  expect(await api.send("GET /kv/usage/alice", undefined, "alice")).toMatchObject([
    200,
    { keys: 2, quotaBytes: 9_000, childCount: 1, children: [{ key: "/alice/k" }] },
  ]);
  for (const key of ["/", "/alice2", "/missing"])
    expect((await api.send(`GET /kv/usage${key}`, undefined, "alice"))[0], key).toBe(401);
  expect((await api.send("GET /kv/quotas", undefined, "alice"))[1]).toMatchObject({
    quotas: [{ name: "/alice" }, { name: "/alice/new" }, { name: "alice" }],
  });
  expect((await api.send("GET /kv/quotas"))[1]).toMatchObject({ quotas: [] });
});

test("every route is counted under its declared name, and unknown paths under one", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const metrics = new KeyMetrics();
  const handler = checkedHandler(api.server, { metrics, consulApi: true, logger: silentLogger });
  const routes = routesOf(api.server);
  const headers = { authorization: "invalid" };
  for (const { method, path } of routes)
    await handler(fakeRequest(method, path.replace(/[*:]/, "x"), { headers }));
  for (const path of ["/v2/keys/a", "/a", "/kv/b"]) await handler(fakeRequest("GET", path));
  const declared = routes.map(({ method, path }) => `${method} ${path}`);
  expect([...metrics.routes.byRoute.keys()]).toEqual([...declared, "/v2/keys", "other"]);
});
