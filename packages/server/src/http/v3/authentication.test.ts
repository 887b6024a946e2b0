import { clientIdentity } from "@kv/http/internal/runtime";
import { expect, test, vi } from "vitest";
import { Authorizer } from "../../auth/authorizer.ts";
import { rejection } from "../../errors/rejection.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { encodeFrame } from "../../entries/v3/protobuf.ts";
import { RANGE_REQUEST } from "../../entries/v3/key-messages.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { listen, unary } from "../../../../http/test/support/grpc-listener.ts";
import { withBrowserChecks } from "../middleware/origin-checks.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { V3Client } from "../../../test/support/http/v3-client.ts";

// The codes and texts are those of etcd 3.5.16.
const FAILED = { code: 3, message: "etcdserver: authentication failed, invalid user ID or password" };
const INVALID = { code: 16, message: "etcdserver: invalid auth token" };
const NO_USER = { code: 3, message: "etcdserver: user name is empty" };
const OK = { status: 200 };
const OWN = { key: "/alice/a" };

test("ignores tokens and rejects logins while authentication is disabled", async () => {
  const v3 = await V3Client.start();
  expect(await v3.post("/auth/authenticate", { name: "a", password: "b" })).toMatchObject({
    code: 9,
    message: "etcdserver: authentication is not enabled",
  });
  expect(await v3.post("/kv/put", OWN, "stale.1")).toMatchObject(OK);
  expect(await v3.post("/auth/status", {})).not.toHaveProperty("enabled");
});

test("responds to logins, guests and bad tokens as etcd does", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  for (const name of ["alice", "nobody", "", "x/../root"])
    expect(await v3.post("/auth/authenticate", { name, password: "wrong" })).toMatchObject(FAILED);
  expect(v3.api.lines.join("\n")).toContain("login failed");
  expect(await v3.post("/auth/authenticate", { name: "alice", password: "secret" }, "bad")).toMatchObject(OK);
  expect(await v3.post("/auth/status", {}, root)).toMatchObject({ enabled: true });
  expect(await v3.post("/auth/status", {}, alice)).toMatchObject({ code: 7 });
  expect(await v3.post("/auth/status", {})).toMatchObject(NO_USER);
  expect(await v3.post("/kv/range", OWN)).toMatchObject(NO_USER);
  expect(await v3.post("/kv/range", { key: "/public/a" })).toMatchObject(OK);
  for (const token of [alice, `Bearer ${alice}`, `Basic ${btoa("alice:secret")}`])
    expect(await v3.post("/kv/put", OWN, token)).toMatchObject(OK);
  expect(await v3.post("/kv/put", OWN, `Basic ${btoa("alice:wrong")}`)).toMatchObject(FAILED);
  const [name, index, signature] = alice.split(".");
  for (const token of ["bad.1", `${root.split(".")[0]}.${index}.${signature}`, `${name}.1.${signature}`])
    expect(await v3.post("/kv/range", { key: "/public/a" }, token)).toMatchObject(INVALID);
});

test("a token survives a change of roles, but not a new password or a recreated user", async () => {
  const { v3, alice } = await V3Client.withUsers();
  await v3.admin("PUT /v2/auth/users/alice", { user: "alice", grant: ["guest"] });
  expect(await v3.post("/kv/put", OWN, alice)).toMatchObject(OK);
  await v3.admin("PUT /v2/auth/users/alice", { user: "alice", password: "secret" });
  expect(await v3.post("/kv/put", OWN, alice)).toMatchObject(INVALID);

  const second = await v3.login("alice");
  await v3.admin("DELETE /v2/auth/users/alice");
  expect(await v3.post("/kv/put", OWN, second)).toMatchObject(INVALID);
  await v3.admin("PUT /v2/auth/users/alice", { user: "alice", password: "secret", roles: ["alice"] });
  expect(await v3.post("/kv/put", OWN, second)).toMatchObject(INVALID);
});

test("a change of any of a user's roles applies to the user's next call", async () => {
  const { v3, alice } = await V3Client.withUsers();
  const permissions = { kv: { read: ["/b/*"], write: [] } };
  await v3.admin("PUT /v2/auth/roles/second", { role: "second", permissions });
  await v3.admin("PUT /v2/auth/users/alice", { user: "alice", grant: ["second"] });
  expect(await v3.post("/kv/range", { key: "/b/x" }, alice)).toMatchObject({ status: 200 });

  await v3.admin("PUT /v2/auth/roles/second", { role: "second", revoke: permissions });

  expect(await v3.post("/kv/range", { key: "/b/x" }, alice)).toMatchObject({ status: 403 });
});

test("a token depends only on replicated state, and a lagging member catches up before it judges one", async () => {
  const { v3, alice } = await V3Client.withUsers();
  const { server } = v3.api;
  const handler = checkedHandler(server, { logger: silentLogger });
  const read = async () =>
    (
      await handler(
        v3.requestOf("/kv/range", `{"key":"${btoa(OWN.key)}","serializable":true}`, { authorization: alice }),
      )
    ).status;
  expect(await read()).toBe(200);

  // The member has not applied the signing key yet.
  const peek = server.peek.bind(server);
  const lags = [
    vi.spyOn(server, "etcdIndex", "get").mockReturnValue(1),
    vi.spyOn(server, "peek").mockImplementation((path) => (path === "/0/token_key" ? null : peek(path))),
  ];
  vi.spyOn(server, "readBarrier").mockImplementation(async () => lags.forEach((lag) => lag.mockRestore()));
  expect(await read()).toBe(200);
});

test("concurrent first logins agree on one key, which no API or log shows", async () => {
  const v3 = await V3Client.start();
  await v3.api.enableAuth();
  const tokens = await Promise.all([v3.login("root"), v3.login("alice"), v3.login("alice")]);
  for (const token of tokens) expect(await v3.post("/kv/put", OWN, token)).toMatchObject(OK);
  const key = v3.api.server.peek("/0/token_key") ?? "";
  const texts = [v3.api.lines.join(), JSON.stringify(v3.records)];
  const headers = { authorization: `Basic ${btoa("root:secret")}` };
  for (const url of [
    "/kv/history/?hidden=true",
    "/kv/list/?recursive=true",
    "/v2/keys/../0/token_key",
    "/v2/auth/users",
  ])
    texts.push(await bodyOf(await v3.handler(fakeRequest("GET", url, { headers }))));
  texts.push(JSON.stringify(await v3.post("/kv/range", { key: "\0", range_end: "\0" }, tokens[0])));
  for (const secret of [key, btoa(key), ...tokens]) expect(texts.join()).not.toContain(secret);

  await v3.api.server.do(newRequest("DELETE", "/0/token_key"));
  expect(await v3.post("/kv/put", OWN, tokens[0])).toMatchObject(INVALID);
});

test("each call on a shared gRPC connection has its own user", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const identities = new Map<string | undefined, string>();
  const { dial } = await listen(async (request) => {
    const response = await v3.handler(request);
    identities.set(request.header("x-name"), clientIdentity(request));
    return response;
  });
  const session = dial();
  const body = Buffer.from(encodeFrame(RANGE_REQUEST, { key: "/other" }));
  const callers = { root: { token: root }, alice: { authorization: alice }, guest: {}, bad: { token: "x" } };
  const results = await Promise.all(
    Object.entries(callers).map(([name, headers]) =>
      unary(session, "/etcdserverpb.KV/Range", body, { ...headers, "x-name": name }),
    ),
  );
  expect(results.map(({ status }) => status)).toEqual(["0", "7", "3", "16"]);
  expect(Object.fromEntries(identities)).toEqual({
    root: "user:root",
    alice: "user:alice",
    guest: "127.0.0.1",
    bad: "127.0.0.1",
  });

  await v3.setRole("guest", []);
  const large = Buffer.from(encodeFrame(RANGE_REQUEST, { key: "k".repeat(100_000) }));
  expect((await unary(session, "/etcdserverpb.KV/Range", large)).status).toBe("3");
  expect(v3.records.at(-1)).toMatchObject({ keys: [], outcome: "denied" }); // it was not decoded
  expect((await unary(session, "/etcdserverpb.Auth/Authenticate", large)).status).toBe("8");
});

test("a certificate user needs no token, but another website cannot use the certificate", async () => {
  const { v3 } = await V3Client.withUsers();
  const inner = checkedHandler(v3.api.server, { logger: silentLogger, clientCertUser: true, origins: ["*"] });
  const send = async (origins: string[], headers: Record<string, string>) => {
    const request = v3.requestOf("/kv/put", `{"key":"${btoa(OWN.key)}"}`, {
      "content-type": "text/plain",
      ...headers,
    });
    const remote = { address: "127.0.0.1", commonName: "alice" };
    return (await withBrowserChecks(inner, { origins, hosts: [] })({ ...request, remote })).status;
  };
  const foreign = { origin: "https://other.example" };
  expect(await send([], { ...foreign, authorization: `Basic ${btoa("alice:secret")}` })).toBe(403);
  expect(await send(["*"], foreign)).toBe(400);
  expect(v3.api.server.v3.keys.get(OWN.key)).toBeNull();
  expect(await send([], {})).toBe(200);
});

test("a login on an overloaded member gets an error after which Go's client keeps its watches", async () => {
  const { v3 } = await V3Client.withUsers();
  using _ = vi.spyOn(Authorizer.prototype, "issueToken").mockRejectedValue(rejection("overloaded", ""));
  expect(await v3.post("/auth/authenticate", { name: "alice", password: "secret" })).toMatchObject({
    code: 14,
    message: expect.stringMatching(/^kv: /),
  });
});
