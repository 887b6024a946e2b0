// What the comparison with etcd cannot cover: other APIs, other members and races.

import { expect, onTestFinished, test, vi } from "vitest";
import { useCheapBcrypt } from "../../../../test/support/cheap-bcrypt.ts";
import { V3Client } from "../../../../test/support/http/v3-client.ts";

const [OK, DENIED] = [{ status: 200 }, { code: 7 }];
const APP = { key: "/app/", range_end: "/app0" };

/** Starts a member on which the user `app` has only the prefix `/app/`. */
async function start() {
  const { v3, root, alice } = await V3Client.withUsers();
  const bcrypt = useCheapBcrypt();
  onTestFinished(() => bcrypt[Symbol.dispose]());
  const attempt = (path: string, body: object = {}) => v3.post(`/auth/${path}`, body, root);
  const admin = async (path: string, body?: object) => {
    const reply = await attempt(path, body);
    expect(reply, reply["message"]).toMatchObject(OK);
    return reply;
  };
  const grant = (name: string, range: object, permType = "READWRITE") =>
    admin("role/grant", { name, perm: { permType, ...range } });
  await admin("role/add", { name: "app" });
  await grant("app", APP);
  await admin("user/add", { name: "app", password: "secret" });
  await admin("user/grant", { user: "app", role: "app" });
  const { server } = v3.api;
  const exists = (key: string) => server.localState.store.peekNode(`/1${key}`) !== null;
  /** Runs `other` after the next change has been planned. */
  const beforeCommit = (other: () => Promise<unknown>) => {
    const commit = server.txn.commit.bind(server.txn);
    vi.spyOn(server.txn, "commit").mockImplementationOnce(async (txn) => (await other(), commit(txn)));
  };
  return { v3, server, root, alice, app: await v3.login("app"), attempt, admin, grant, exists, beforeCommit };
}

test("a range applies only to the v3 API, and survives edits through /v2/auth", async () => {
  const { v3, app } = await start();
  for (const change of ["grant", "revoke"])
    await v3.admin("PUT /v2/auth/roles/app", { role: "app", [change]: { kv: { read: ["/x"] } } });
  for (const credentials of [app, `Basic ${btoa("app:secret")}`])
    expect(
      await v3.post("/kv/put", { key: "/app/a", value: "x".repeat(100_000) }, credentials),
    ).toMatchObject(OK);
  for (const line of ["GET /v2/keys/app/a", "PUT /v2/keys/app/a", "GET /kv/raw/app/a", "GET /kv/list/app/a"])
    expect((await v3.api.send(line, undefined, "app"))[0], line).toBe(401);
  const [, role] = await v3.api.send("GET /v2/auth/roles/app", undefined, "root");
  expect(role["ranges"]).toEqual([{ type: "readwrite", key: btoa("/app/"), rangeEnd: btoa("/app0") }]);
  await expect(v3.admin("PUT /v2/auth/roles/copy", { ...role, role: "copy" })).rejects.toThrow(
    "Only the v3 API",
  );
});

test("a put below another user's key leaves that key unchanged and unreadable", async () => {
  const { v3, root, app } = await start();
  await v3.post("/kv/put", { key: "/app", value: "kept" }, root);
  const { kvs } = await v3.post("/kv/range", { key: "/app" }, root);
  expect(await v3.post("/kv/put", { key: "/app/a" }, app)).toMatchObject(OK);
  expect(await v3.post("/kv/range", { key: "/app" }, app)).toMatchObject(DENIED);
  expect(await v3.post("/kv/deleterange", APP, app)).toMatchObject({ deleted: "1" });
  expect(await v3.post("/kv/range", { key: "/app" }, root)).toMatchObject({ kvs });
});

test.each(["delete", "revoke", "expiry"])(
  "%s removes only the directories that lie within a range",
  async (end) => {
    const { v3, app, grant, exists } = await start();
    const ranges = [APP, { key: "/job/a", range_end: "/job/m" }, { key: "r/s/", range_end: "r/s0" }];
    for (const range of ranges) await grant("app", range);
    await v3.post("/lease/grant", { ID: 1, TTL: 2 }, app);
    for (const key of ["/app/a/b", "/job/b/c", "r/s/t"]) await v3.post("/kv/put", { key, lease: 1 }, app);
    if (end === "delete") for (const range of ranges) await v3.post("/kv/deleterange", range, app);
    if (end === "revoke") await v3.post("/lease/revoke", { ID: 1 }, app);
    await v3.api.advance(end === "expiry" ? 8_000 : 1_500);
    expect(["/app", "/job", "/job/b", "/~relative/r", "/~relative/r/s"].filter(exists)).toEqual([
      "/job",
      "/~relative/r",
    ]);
  },
);

test("a range permits locks, leases and watches until it is revoked", async () => {
  const { v3, app, admin } = await start();
  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, app);
  const { key } = await v3.post("/lock/lock", { name: btoa("/app"), lease: 1 }, app);
  expect(await v3.post("/lease/timetolive", { ID: 1, keys: true }, app)).toMatchObject({ keys: [key] });
  expect(await v3.post("/lease/keepalive", { ID: 1 }, app)).toMatchObject({ result: { TTL: "60" } });
  const { body } = await v3.handler(
    v3.requestOf("/watch", JSON.stringify({ create_request: { key } }), { authorization: app }),
  );
  const watch = (body as AsyncIterable<string>)[Symbol.asyncIterator]();
  const next = async () => Buffer.from((await watch.next()).value).toString();
  expect(await next()).not.toContain("denied");
  await admin("role/revoke", { role: "app", ...APP });
  expect(await next()).toContain("denied");
  await watch.return?.();
  expect(await v3.post("/lease/keepalive", { ID: 1 }, app)).toMatchObject({ status: 403 });
});

test.each(["READ", "WRITE", "READWRITE"])(
  "a %s range permits the same access to a key through its lease as directly",
  async (type) => {
    const { v3, app, grant } = await start();
    const key = "/leased";
    await grant("app", { key });
    await v3.post("/lease/grant", { ID: 1, TTL: 60 }, app);
    expect(await v3.post("/kv/put", { key, lease: 1 }, app)).toMatchObject(OK);
    await grant("app", { key }, type);

    const { keys = [] } = await v3.post("/lease/timetolive", { ID: 1, keys: true }, app);
    expect(keys).toEqual(type === "WRITE" ? [] : [btoa(key)]);
    for (const path of ["/lease/keepalive", "/lease/revoke"])
      expect(await v3.post(path, { ID: 1 }, app), path).toMatchObject({
        status: type === "READ" ? 403 : 200,
      });
  },
);

test("patterns are listed, narrowed and revoked as ranges", async () => {
  const { v3, alice, admin, grant } = await start();
  await v3.setRole("alice", ["/app/*"]);
  const listed = async () => (await admin("role/get", { role: "alice" }))["perm"];
  const own = { permType: "READWRITE", key: btoa("/app") };
  const below = { key: btoa("/app/"), range_end: btoa("/app0") };
  expect(await listed()).toEqual([own, { ...own, ...below }]);
  await grant("alice", APP, "READ");
  expect(await listed()).toEqual([own, below]);
  expect(await v3.post("/kv/put", { key: "/app/a" }, alice)).toMatchObject(DENIED);
  await admin("role/revoke", { role: "alice", ...APP });
  expect(await listed()).toEqual([own]);
  expect((await v3.api.send("GET /v2/keys/app/a", undefined, "alice"))[0]).toBe(401);
});

test("the guest role's ranges reach only its users, and AuthEnable removes its patterns", async () => {
  const { v3, app, admin, attempt, grant } = await start();
  await grant("guest", { key: "/g" });
  expect(await attempt("user/grant", { user: "app", role: "guest" })).toMatchObject({ code: 9 });
  await admin("disable");
  await admin("enable");
  await admin("user/grant", { user: "app", role: "guest" });
  expect(await v3.post("/kv/put", { key: "/g" }, app)).toMatchObject(OK);
  for (const key of ["/g", "/public/a"]) {
    expect(await v3.post("/kv/range", { key })).toMatchObject({ code: 3 });
    for (const api of ["/v2/keys", "/kv/raw"]) expect((await v3.api.send(`GET ${api}${key}`))[0]).toBe(401);
  }
});

test.each(["v2", "v3"])("a role that %s has deleted has no users when it is added again", async (api) => {
  const { v3, admin } = await start();
  const names = Array.from({ length: 140 }, (_, at) => `_team/${at}`);
  for (const name of names) {
    await admin("user/add", { name, options: { no_password: true } });
    await admin("user/grant", { user: name, role: "app" });
  }
  await (api === "v2" ? v3.admin("DELETE /v2/auth/roles/app") : admin("role/delete", { role: "app" }));
  await (api === "v2"
    ? admin("role/add", { name: "app" })
    : v3.admin("PUT /v2/auth/roles/app", { role: "app" }));
  for (const name of names) expect(await admin("user/get", { name })).not.toHaveProperty("roles");
  expect((await v3.api.send("GET /v2/auth/users", undefined, "root"))[1]["users"]).toHaveLength(143);
});

test("concurrent changes neither get lost nor leave a deleted role granted", async () => {
  const { admin, grant, beforeCommit } = await start();
  await Promise.all(["a", "b", "c"].map((key) => grant("app", { key })));
  expect((await admin("role/get", { role: "app" }))["perm"]).toHaveLength(4);
  beforeCommit(() => admin("user/grant", { user: "alice", role: "app" }));
  await admin("role/delete", { role: "app" });
  expect(await admin("user/get", { name: "alice" })).toMatchObject({ roles: ["alice"] });
});

test("a change does not commit after its caller has lost the root role", async () => {
  const { v3, app, admin, beforeCommit } = await start();
  await admin("user/grant", { user: "app", role: "root" });
  beforeCommit(() => admin("user/revoke", { name: "app", role: "root" }));
  expect(await v3.post("/auth/user/delete", { name: "alice" }, app)).toMatchObject(DENIED);
  await admin("user/get", { name: "alice" });
});

test("accepts a password hash, and audits changes without secrets", async () => {
  const { v3, server, admin, attempt } = await start();
  const hashedPassword = btoa(JSON.parse(server.peek("/2/users/app")!).password);
  await admin("user/add", { name: "copy", hashedPassword });
  expect(v3.records.at(-1)).toMatchObject({
    user: "root",
    outcome: "ok",
    index: server.etcdIndex,
    details: { user: "copy", setsPassword: true },
  });
  expect([await v3.login("copy"), await v3.login("copy", "")]).toEqual([expect.any(String), undefined]);
  expect(await attempt("user/changepw", { name: "copy", hashedPassword: "secret" })).toMatchObject({
    code: 3,
  });
  for (const secret of ["secret", hashedPassword])
    expect(JSON.stringify([v3.records, v3.api.lines])).not.toContain(secret);
});

test.each([
  ["user/add", { name: "n", password: "é".repeat(37) }, "exceeds 72 bytes"],
  ["user/add", { name: "n".repeat(4_097) }, "too large"],
  ["role/grant", { name: "app", perm: { key: "k".repeat(4_097) } }, "too large"],
  ["role/grant", { name: "app", perm: { key: "k", permType: 3 } }, "invalid auth management"],
])("%s rejects invalid input: %#", async (path, body, cause) => {
  const { attempt } = await start();
  expect((await attempt(path, body))["message"]).toContain(cause);
});

test("authentication stays off while no user with the root role can log in", async () => {
  const v3 = await V3Client.start();
  await v3.post("/auth/user/add", { name: "root", options: { no_password: true } });
  await v3.post("/auth/user/grant", { user: "root", role: "root" });
  await v3.post("/auth/user/add", { name: "admin", password: "secret" });
  expect((await v3.post("/auth/enable", {}))["message"]).toContain("--client-cert-user");

  await v3.post("/auth/user/grant", { user: "admin", role: "root" });
  expect(await v3.post("/auth/enable", {})).toMatchObject({ status: 200 });
});
