import { expect, test, vi } from "vitest";
import { bodyOf } from "../testing/fake-request.ts";
import { put, V3Client } from "./client.test.support.ts";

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
    if (reply["status"] === 200)
      actions.push(Number((reply["result"] ?? reply).TTL) > 0 ? action : `${action}:expired`);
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
  [["/alice/a", "/alice/b"], "renew,ttl,list"],
  [["/alice/a", "/exact"], "renew,ttl"],
  [["/alice/a", "/public/a"], "ttl,list"],
  [["/alice/a", "/secret"], ""],
  [[`/exact/${"1".repeat(20)}`], ""],
])("another user's lease with the keys %j allows %j, and never seems expired", async (keys, actions) => {
  const { v3, alice } = await withLease(keys);
  await v3.setRole("guest", ["/*"]);

  expect(await allowed(v3, "1", alice)).toBe(actions);
  expect(await allowed(v3, "1")).toBe("");
  expect(v3.api.server.metrics().txns?.renewed).toBe(Number(actions.includes("renew")));
  await v3.setRole("alice", []);
  expect(await allowed(v3, "1", alice)).toBe("");
});

test("a lease from /kv/ stays with its owner, and a missing one is reported as such", async () => {
  const { v3, alice } = await V3Client.withUsers();
  expect(await allowed(v3, BigInt(`0x${await v3.api.grant(60, "root")}`).toString(), alice)).toBe("");
  expect(await v3.post("/lease/timetolive", { ID: 9 }, alice)).toMatchObject({ TTL: "-1" });
  expect(await v3.post("/lease/revoke", { ID: 9 }, alice)).toMatchObject({ code: 5 });
  expect(await v3.post("/kv/put", { key: "/alice/a", lease: 9 }, alice)).toMatchObject({ code: 5 });
});

test("a lagging member catches up before it judges another user's lease", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const { server } = v3.api;
  const barrier = vi.spyOn(server, "readBarrier");

  barrier.mockImplementationOnce(
    async () => void (await server.v3.grant({ id: ID, ttl: 60, floor: 0 }, "root")),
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
    const grant = (owner: string) => server.v3.grant({ id: ID, ttl: 60, floor: 0 }, owner);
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
