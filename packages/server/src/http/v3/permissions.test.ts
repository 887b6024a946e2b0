import { expect, test, vi } from "vitest";
import { TestApi } from "../../../test/support/http/api.ts";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const DENIED = { code: 7, message: "etcdserver: permission denied" };
const OK = { status: 200 };

test("checks comparisons, both branches, nested transactions and previous values", async () => {
  const { v3, alice } = await V3Client.withUsers();
  const denied = [
    { compare: [{ key: "/other" }] },
    { compare: [{ key: "/alice/", range_end: "/b" }] },
    { failure: [put("/public/a")] },
    { failure: [{ request_txn: { failure: [{ request_range: { key: "/other", count_only: true } }] } }] },
    { success: [put("/exact", { prev_kv: true })] },
    { success: [{ request_delete_range: { key: "/exact", prev_kv: true } }] },
    { success: [{ request_delete_range: { key: "/exact", range_end: "/exacu" } }] },
  ];
  const { etcdIndex } = v3.api.server;
  for (const txn of denied) expect(await v3.post("/kv/txn", txn, alice)).toMatchObject(DENIED);
  expect(v3.api.server.etcdIndex).toBe(etcdIndex);
  const txn = {
    compare: [{ key: "/public/", range_end: "/public0" }],
    success: [put("/exact"), put("/alice/_a")],
  };
  expect(await v3.post("/kv/txn", txn, alice)).toMatchObject({ succeeded: true });
});

test("denies a range before it counts its keys", async () => {
  const { v3, alice } = await V3Client.withUsers();
  const count = vi.spyOn(v3.api.server.v3.keys, "count");
  expect(await v3.post("/kv/range", { key: "\0", range_end: "\0" }, alice)).toMatchObject(DENIED);
  expect(count).not.toHaveBeenCalled();
});

test("a write neither moves a file nor removes a directory that the caller may not write", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const { server } = v3.api;
  await v3.setRole("alice", ["/t/a/*", "/f/a/*"]);
  await v3.post("/kv/put", { key: "/f", value: "v" }, root);
  expect(await v3.post("/kv/put", { key: "/f/a/x" }, alice)).toMatchObject(DENIED);
  expect(v3.records.at(-1)).toMatchObject({ keys: ["/f/a/x"], outcome: "denied" });
  expect(server.peek("/1/f")).toBe("v");

  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, alice);
  for (const [path, body] of [
    ["/kv/deleterange", { key: "/t/a/b/c" }],
    ["/kv/deleterange", { key: "/t/a/", range_end: "/t/a0" }],
    ["/lease/revoke", { ID: 1 }],
  ] as const) {
    await v3.post("/kv/put", { key: "/t/a/b/c", lease: 1 }, alice);
    expect(server.names("/1/t")).toEqual(["a"]);
    expect(await v3.post(path, body, alice)).toMatchObject(OK);
    expect(server.names("/1/t")).toEqual([]);
  }
});

test.each([0, 3] as const)(
  "at level %i, /a/~value has the permissions of /a only with the v3 API",
  async (level) => {
    await using api = await TestApi.start(level);
    await api.enableAuth();
    await api.send("PUT /v2/keys/exact/~value?value=v", undefined, "root");
    const lines = [
      "PUT /v2/keys/exact/~value?value=w",
      "PUT /kv/raw/exact/~value",
      "PUT /v2/keys/exact/~other",
    ];
    const replies = await Promise.all(lines.map((line) => api.send(line, undefined, "alice")));
    expect(replies.map(([status]) => status < 300)).toEqual([level === 3, level === 3, false]);
  },
);

test("the owner of a lease can renew a moved key, and lists only the readable keys", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  await v3.post("/lease/grant", { ID: 2, TTL: 60 }, alice);
  expect(await v3.post("/lease/grant", { TTL: 60 })).toMatchObject({ code: 3 });
  expect(await v3.post("/lease/leases", {}, alice)).toMatchObject(DENIED);

  await v3.post("/kv/txn", { success: ["/alice/a", "/exact"].map((key) => put(key, { lease: 2 })) }, alice);
  await v3.post("/kv/put", { key: "/exact/child" }, root);
  expect(await v3.post("/lease/keepalive", { ID: 2 }, alice)).toMatchObject({ result: { TTL: "60" } });
  expect(await v3.post("/lease/timetolive", { ID: 2, keys: true }, alice)).toMatchObject({
    keys: [btoa("/alice/a")],
  });
});

test("a denied renewal ends the stream after the other leases of its batch are renewed", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  for (const ID of [1, 2]) await v3.post("/lease/grant", { ID, TTL: 60 }, alice);
  await v3.post("/kv/put", { key: "/other", lease: 1 }, root);
  v3.api.clock.advance(10);
  const { body } = await v3.handler(
    v3.requestOf("/lease/keepalive", '{"ID":1}{"ID":2}', { authorization: alice }),
  );
  const messages: unknown[] = [];
  if (body instanceof Object && Symbol.asyncIterator in body)
    for await (const chunk of body) messages.push(JSON.parse(Buffer.from(chunk).toString()));
  expect(messages).toMatchObject([{ result: { ID: "2", TTL: "60" } }, { error: DENIED }]);
  expect(v3.records.at(-1)).toMatchObject({ user: "alice", keys: ["/other"], outcome: "denied" });
  expect(await v3.post("/lease/revoke", { ID: 1 }, alice)).toMatchObject(DENIED);
});

test("the renewal of a large lease checks only its new keys, until the permissions change", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const { local } = v3.api.server.leases;
  await v3.post("/lease/grant", { ID: 1, TTL: 600 }, alice);
  for (let batch = 0; batch < 10; batch++) {
    const success = Array.from({ length: 128 }, (_, at) => put(`/alice/${batch}/${at}`, { lease: 1 }));
    await v3.post("/kv/txn", { success }, alice);
  }
  const pathsOf = local.pathsOf.bind(local);
  const paths: (string | null)[] = [];
  vi.spyOn(local, "pathsOf").mockImplementation(function* (id, afterIndex) {
    for (const path of pathsOf(id, afterIndex)) yield (paths[paths.length] = path);
  });
  const renew = async () => {
    const { code } = await v3.post("/lease/keepalive", { ID: 1 }, alice);
    return code ?? paths.splice(0).filter((path) => path !== null).length;
  };
  expect([await renew(), await renew()]).toEqual([1_280, 0]);
  await v3.post("/kv/put", { key: "/alice/new", lease: 1 }, alice);
  expect(await renew()).toBe(1);
  await v3.post("/kv/put", { key: "/other", lease: 1 }, root);
  expect([await renew(), await renew()]).toEqual([7, 7]);
  await v3.post("/kv/deleterange", { key: "/other" }, root);
  expect(await renew()).not.toBe(7);
  await v3.setRole("alice", ["/alice/0/*"]);
  expect(await renew()).toBe(7);
});
