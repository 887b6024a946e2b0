import { expect, test, vi } from "vitest";
import { clientHandler } from "../client-handler.ts";
import { bodyOf } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const ID = "0000000000000001";

/** Returns the actions that succeed on a lease. Every other one must get a denial with an audit record. */
async function allowed(v3: V3Client, id: string, token?: string): Promise<string> {
  const calls = {
    renew: ["/lease/keepalive", { ID: id }],
    ttl: ["/lease/timetolive", { ID: id }],
    list: ["/lease/timetolive", { ID: id, keys: true }],
    attach: ["/kv/put", { key: "/alice/new", lease: id }],
    revoke: ["/lease/revoke", { ID: id }],
  } as const;
  const actions: string[] = [];
  for (const [action, [path, body]] of Object.entries(calls)) {
    v3.records.length = 0;
    const reply = await v3.post(path, body, token);
    const isAlive = action === "attach" || action === "revoke" || Number((reply["result"] ?? reply).TTL) > 0;
    if (reply["status"] === 200) actions.push(isAlive ? action : `${action}:expired`);
    else expect([reply["code"], v3.records.at(-1)?.["outcome"]], action).toEqual([token ? 7 : 3, "denied"]);
  }
  return actions.join();
}

async function withLease(keys: readonly string[]) {
  const users = await V3Client.withUsers();
  await users.v3.post("/lease/grant", { ID: 1, TTL: 60 }, users.root);
  await users.v3.post("/kv/txn", { success: keys.map((key) => put(key, { lease: 1 })) }, users.root);
  return users;
}

test.each([
  [[], "renew,ttl,list"],
  [["/alice/a", "/alice/b"], "renew,ttl,list,attach,revoke"],
  [["/alice/a", "/exact"], "renew,ttl,attach,revoke"],
  [["/alice/a", "/public/a"], "ttl,list"],
  [["/alice/a", "/secret"], ""],
  [[`/exact/${"1".repeat(20)}`], ""],
])("another user's lease with the keys %j allows %j, and never seems expired", async (keys, actions) => {
  const { v3, alice } = await withLease(keys);
  await v3.setRole("guest", ["/*"]);
  await v3.admin("PUT /v2/auth/users/bob", { user: "bob", password: "secret" });

  expect(await allowed(v3, "1")).toBe("");
  expect(await allowed(v3, "1", await v3.login("bob"))).toBe("");
  expect(await allowed(v3, "1", alice)).toBe(actions);
  expect(v3.api.server.metrics().txns?.renewed).toBe(Number(actions.includes("renew")));
});

test("a lease from /kv/ stays with its owner, and a missing one is reported as such", async () => {
  const { v3, alice } = await V3Client.withUsers();
  expect(await allowed(v3, BigInt(`0x${await v3.api.grant(60, "root")}`).toString(), alice)).toBe("");
  expect(await v3.post("/lease/timetolive", { ID: 9 }, alice)).toMatchObject({ TTL: "-1" });
  expect(await v3.post("/lease/revoke", { ID: 9 }, alice)).toMatchObject({ code: 5 });
  expect(await v3.post("/kv/put", { key: "/alice/a", lease: 9 }, alice)).toMatchObject({ code: 5 });
});

test("a user who may write a v3 lease's keys uses it through /kv/ too, and any other user finds no lease", async () => {
  const { v3, root } = await withLease(["/alice/a"]);
  const lines = [
    `GET /kv/leases/${ID}`,
    `POST /kv/leases/${ID}/renew`,
    `PUT /kv/raw/alice/b?lease=${ID}`,
    `DELETE /kv/leases/${ID}`,
  ];
  const statuses = async () => {
    const all: number[] = [];
    for (const line of lines) {
      v3.api.clock.advance(10); // a renewal then needs no timer
      all.push((await v3.api.send(line, undefined, "alice"))[0]);
    }
    return all;
  };
  await v3.post("/kv/put", { key: "/secret", lease: 1 }, root);
  expect(await statuses()).toEqual([404, 404, 404, 404]);
  await v3.post("/kv/deleterange", { key: "/secret" }, root);
  expect(await statuses()).toEqual([200, 200, 201, 200]);
});

test("a transaction attaches keys to the leases of several owners only if it may use each", async () => {
  const { v3, root, alice } = await withLease(["/alice/a"]);
  await v3.post("/lease/grant", { ID: 2, TTL: 60 }, alice);
  await v3.post("/lease/grant", { ID: 3, TTL: 60 }, root);
  const attach = (...ids: number[]) =>
    v3.post("/kv/txn", { success: ids.map((lease) => put(`/alice/${lease}`, { lease })) }, alice);

  expect(await attach(1, 2, 3)).toMatchObject({ code: 7 });
  expect(await attach(1, 2)).toMatchObject({ status: 200 });
  expect(await v3.post("/kv/put", { key: "/alice/none", lease: 1, ignore_value: true }, alice)).toMatchObject(
    {
      message: "etcdserver: key not found",
    },
  );
});

test.each([false, true])(
  "a read-only user holds a lease only in place of etcd 3 (%s)",
  async (readersHoldLeases) => {
    const { v3, root, alice } = await V3Client.withUsers();
    await v3.setRole("alice", ["/alice/*"], []);
    await v3.post("/lease/grant", { ID: 2, TTL: 60 }, root);
    const handler = clientHandler(v3.api.server, { readersHoldLeases, logger: silentLogger });
    const isAllowed = async (action: string, id: number, authorization = alice) => {
      v3.api.clock.advance(10); // a renewal then needs no timer
      const response = await handler(
        v3.requestOf(`/lease/${action}`, `{"ID":${id},"TTL":60}`, { authorization }),
      );
      return /"TTL":"60"/.test(await bodyOf(response));
    };

    expect(await isAllowed("grant", 1)).toBe(readersHoldLeases);
    expect(await isAllowed("keepalive", 1)).toBe(readersHoldLeases);
    expect([await isAllowed("keepalive", 2), await isAllowed("grant", 3, "")]).toEqual([false, false]);
  },
);

test("a lagging member catches up before it judges another user's lease", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const { server } = v3.api;
  const barrier = vi.spyOn(server, "readBarrier");

  barrier.mockImplementationOnce(
    async () => void (await server.v3.grant({ id: ID, ttl: 60, keptDepth: 0 }, "root")),
  );
  expect(await v3.post("/lease/keepalive", { ID: 1 }, alice)).toMatchObject({ result: { TTL: "60" } });
  barrier.mockImplementationOnce(
    async () => void (await v3.post("/kv/put", { key: "/secret", lease: 1 }, root)),
  );
  expect(await v3.post("/lease/keepalive", { ID: 1 }, alice)).toMatchObject({
    error: { grpc_code: 7, http_status: "Forbidden" },
  });
});

test("a batch catches up for another user's lease, even if it also has the caller's own", async () => {
  const { v3, root, alice } = await withLease([]);
  const { server } = v3.api;
  await v3.post("/lease/grant", { ID: 2, TTL: 60 }, alice);
  vi.spyOn(server, "readBarrier").mockImplementationOnce(
    async () => void (await v3.post("/kv/put", { key: "/secret", lease: 1 }, root)),
  );

  const response = await v3.handler(
    v3.requestOf("/lease/keepalive", '{"ID":2}{"ID":1}', { authorization: alice }),
  );

  expect(await bodyOf(response)).toContain("permission denied");
  expect(server.metrics().txns?.renewed).toBe(1);
});

test.each([false, true])(
  "does not renew a lease that got its ID after the check (ID in use before: %s)",
  async (isReused) => {
    const { v3, alice } = await V3Client.withUsers();
    const { server } = v3.api;
    const grant = (owner: string) => server.v3.grant({ id: ID, ttl: 60, keptDepth: 0 }, owner);
    if (isReused) await grant("bob");
    vi.spyOn(server.leases, "renew").mockImplementationOnce(async (id, user) => {
      if (isReused) await server.leases.revoke(ID, null);
      await grant("root");
      return server.leases.renew(id, user);
    });

    await v3.post("/lease/keepalive", { ID: 1 }, alice);

    expect(server.metrics().txns).toMatchObject({ granted: isReused ? 2 : 1, renewed: 0 });
  },
);

test("the remembered check of a large lease's owner does not count for another user of the same role", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  await v3.admin("PUT /v2/auth/users/bob", { user: "bob", password: "secret", roles: ["alice"] });
  const bob = await v3.login("bob");
  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, alice);
  for (let start = 0; start < 600; start += 100) {
    const appended = Array.from({ length: 100 }, (_, at) => `/exact/${String(start + at).padStart(20, "0")}`);
    await v3.post("/kv/txn", { success: appended.map((key) => put(key, { lease: 1 })) }, root);
  }

  expect(await v3.post("/lease/keepalive", { ID: 1 }, alice)).toMatchObject({ status: 200 });
  expect(await v3.post("/lease/keepalive", { ID: 1 }, bob)).toMatchObject({ status: 403 });
});
