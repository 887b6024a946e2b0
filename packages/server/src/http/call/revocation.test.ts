// Sends every request that writes to a member that has yet to apply a change to the caller's account. The change is in the
// raft log first, and a read barrier waits for it, as on a lagging member after the change has returned elsewhere.

import { NONE } from "@kv/raft";
import type { HttpRequest } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { expect, onTestFinished, test, vi } from "vitest";
import { AuthStore } from "../../auth/management/auth-store.ts";
import { Authorizer } from "../../auth/authorizer.ts";
import { Passwords } from "../../auth/login/passwords.ts";
import type { EtcdServer } from "../../member/etcd-server.ts";
import { Call, type Access } from "./call.ts";
import { TOKEN_KEY_PATH } from "../../entries/auth-paths.ts";
import { newRequest, type Request } from "../../entries/v2/request.ts";
import { AccessChangedError, detached, setAccessGuards } from "../../propose/access-guards.ts";
import { routeDepsOf, routesOf, set, TestApi } from "../../../test/support/http/api.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { declaredMethods, put, V3Client } from "../../../test/support/http/v3-client.ts";

const [USER, ROLE] = ["/2/users/alice", "/2/roles/alice"];
const LEASE = "0000000000000001";
const [key, name, peerURLs] = [btoa("/alice/a"), btoa("/alice/q"), ["http://127.0.0.1:3"]];

/** These write nothing, only renew a lease, or run only on the leader. */
const EXEMPT =
  /\/(?:renew|Range|Compact|Watch|LeaseKeepAlive|LeaseTimeToLive|LeaseLeases|Leader|MoveLeader|Observe|Snapshot|Defragment|HashKV|AuthStatus|\w+Get|\w+List)$/;

/** The valid bodies of the declared routes and methods that require one. */
const BODIES: Record<string, object | string> = {
  "/kv/level": { level: 3 },
  "/kv/txn": { checks: [{ key: "/alice/a", exists: true }], writes: [set("/alice/a")] },
  "POST /kv/leases": { ttl: 60 },
  "/kv/members": { peerURLs },
  "/kv/members/promote": { id: "1" },
  "PUT /kv/raw/*": "v",
  "PUT /kv/quotas/bytes/*": { limit: 1_000_000 },
  "PUT /kv/quotas/leases/:user": { limit: 9 },
  "/kv/put": { key, value: btoa("v") },
  "/kv/deleterange": { key },
  "/etcdserverpb.KV/Txn": { success: [{ request_put: { key } }] },
  "/lease/grant": { TTL: 60 },
  "/lease/revoke": { ID: 1 },
  "/lock/lock": { name, lease: 1 },
  "/lock/unlock": { key },
  "/election/campaign": { name },
  "/election/proclaim": { leader: { name, key, lease: 1, rev: "CREATED" } },
  "/election/resign": { leader: { name, key, rev: "CREATED" } },
  "/cluster/member/remove": { ID: 1 },
  "/cluster/member/add": { peerURLs, isLearner: true },
};

type Write = readonly [line: string, role: "alice" | "root", body?: object | string | undefined];

/** The routes without declarations, and the variants that take another path to the raft log. */
const OTHER_WRITES: readonly Write[] = [
  ["PUT /v2/keys/alice/a?value=v", "alice"],
  ["PUT /v2/keys/alice/new?value=v&ttl=60", "alice"],
  ["PUT /v2/keys/alice/a?value=v&prevExist=true", "alice"],
  ["PUT /v2/keys/alice/a?refresh=true&ttl=60", "alice"],
  ["PUT /v2/keys/alice/new?dir=true", "alice"],
  ["POST /v2/keys/alice/new?value=v", "alice"],
  ["DELETE /v2/keys/alice/a", "alice"],
  ["PUT /kv/raw/alice/a", "alice", "v".repeat(200_000)],
  [`PUT /kv/raw/alice/a?lease=${LEASE}`, "alice", "v"],
  ["PUT /kv/raw/alice/moved", "alice", "v"],
  ["DELETE /kv/raw/alice/moved", "alice"],
  ["PUT /v2/keys/alice/a?value=v", "root"],
  [`DELETE /kv/leases/${LEASE}`, "root"],
  ["POST /v3/lease/revoke", "root", { ID: 1 }],
  ["PUT /v2/auth/users/new", "root", { user: "new", password: "secret", roles: ["root"] }],
  ["PUT /v2/auth/users/root", "root", { user: "root", grant: ["alice"] }],
  ["DELETE /v2/auth/users/new", "root"],
  ["PUT /v2/auth/roles/new", "root", { role: "new" }],
  ["DELETE /v2/auth/roles/guest", "root"],
  ["DELETE /v2/auth/enable", "root"],
  ["POST /v2/members", "root", { peerURLs }],
  ["PUT /v2/members/1", "root", { peerURLs }],
  ["DELETE /v2/members/1", "root"],
];

async function declaredWrites(): Promise<Write[]> {
  await using server = await startedServer(3);
  const routes = routesOf(server).filter(
    ({ method, path }) => !/GET|HEAD/.test(method) && !EXEMPT.test(path),
  );
  const methods = (await declaredMethods()).filter(
    ([id, { access }]) => access !== "public" && !EXEMPT.test(id),
  );
  return [
    ...routes.map(({ method, path, access }): Write => {
      const url = path.replace("/*", "/alice/a").replace(":id", LEASE).replace(/:\w+/, "alice");
      const query = `${method} ${path}` === "DELETE /kv/leases" ? "?user=alice" : "";
      const body = BODIES[`${method} ${path}`] ?? BODIES[path];
      return [`${method} ${url}${query}`, access === "root" ? "root" : "alice", body];
    }),
    ...methods.map(([id, { paths, access }]): Write => {
      const body = BODIES[id] ?? BODIES[paths[0] ?? ""] ?? {};
      return [`POST /v3${paths[0]}`, access === "root" ? "root" : "alice", body];
    }),
  ];
}

const WRITES = [...(await declaredWrites()), ...OTHER_WRITES];

const write = (path: string, val: string): Request => ({ ...newRequest("PUT", path), val });

/** Starts a member on which alice has `role`, the lease 1 and some keys. */
async function laggingMember(role: string) {
  const { v3, alice: token } = await V3Client.withUsers();
  const { server } = v3.api;
  const user = { ...JSON.parse(server.peek(USER) ?? ""), roles: [role] };
  await server.do(write(USER, JSON.stringify(user)));
  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, token);
  await v3.post(
    "/kv/txn",
    {
      success: ["a", "moved", "moved/x"].map((end) =>
        put(`/alice/${end}`, { lease: Number(end === "moved/x") }),
      ),
    },
    token,
  );
  const created = String(server.etcdIndex);
  const readBarrier = server.readBarrier.bind(server);

  /** Returns the status of a request that arrives before `change` is applied. */
  const send = async ([line, , body]: Write, change: Request): Promise<number> => {
    const [method = "", url = ""] = line.split(" ");
    const text = typeof body === "object" ? JSON.stringify(body).replace("CREATED", created) : (body ?? "");
    const headers = {
      authorization: url.startsWith("/v3") ? token : `Basic ${btoa("alice:secret")}`,
      "content-length": String(text.length),
      ...(typeof body === "object" && { "content-type": "application/json" }),
    };
    const changing = server.do(change);
    vi.spyOn(server, "readBarrier").mockImplementation(async () => (await changing, readBarrier()));
    const response = await v3.handler(fakeRequest(method, url, { headers, body: text }));
    await Promise.all([bodyOf(response), changing]);
    return response.status;
  };
  const state = () => [server.leases.local.all(), server.members(), server.etcdIndex] as const;
  return { v3, server, token, user, send, state };
}

/** Returns a call of a handler under test. Its caller is alice. */
function callOf(server: EtcdServer, access: Access): Call {
  const deps = routeDepsOf(server);
  const passwords = new Passwords({ hash: async (text) => text, verify: async () => true });
  const authorizer = new Authorizer(new AuthStore(server, passwords), passwords);
  class TestCall extends Call {
    protected override identify() {
      return authorizer.identify(`Basic ${btoa("alice:secret")}`, this.request);
    }
  }
  return new TestCall(fakeRequest("POST", "/"), access, { ...deps, authorizer });
}

test.for(WRITES)("%s by the role %s changes nothing after a revocation", async (request) => {
  const [line, role] = request;
  const { server, user, send, state } = await laggingMember(role);
  const revocations = [
    newRequest("DELETE", USER),
    write(USER, JSON.stringify({ ...user, roles: [] })),
    ...(role === "root" ? [] : [newRequest("DELETE", ROLE), write(ROLE, '{"role":"alice"}')]),
    ...(line.includes("/v3") ? [newRequest("DELETE", TOKEN_KEY_PATH)] : []),
  ];
  for (const revocation of revocations) {
    const undo = write(revocation.path, server.peek(revocation.path) ?? "");
    const [leases, members, index] = state();

    expect(await send(request, revocation)).toBeOneOf([401, 403]);

    expect(state()).toEqual([leases, members, index + 1]);
    await server.do(undo);
  }
});

test.for(WRITES.filter(([, role]) => role === "alice"))(
  "%s by the role %s succeeds after a change that keeps its permission",
  async (request) => {
    const { v3, server, send } = await laggingMember("alice");
    const role = JSON.parse(server.peek(ROLE) ?? "");
    role.permissions.kv.read.push("/more");

    expect(await send(request, write(ROLE, JSON.stringify(role)))).toBeLessThan(300);
    expect(v3.records.filter(({ outcome }) => outcome === "denied")).toEqual([]);
  },
);

test.for<Write>([
  [
    "POST /kv/txn",
    "alice",
    { checks: [{ key: "/alice/a", exists: false }], reads: [{ key: "/alice/a" }], writes: [set("/alice/a")] },
  ],
  ["PUT /v2/keys/alice/moved?value=v", "alice"],
])("%s does not reveal why it would have failed after a revocation", async (request) => {
  const { server, send } = await laggingMember("alice");
  expect(await send(request, write("/2/other", ""))).toBeOneOf([403, 412]);
  expect(await send(request, newRequest("DELETE", ROLE))).toBe(401);
  expect(server.peek("/1/alice/a")).toBe("v");
});

test("a write near a quota has the guards of both the quota and its caller", async () => {
  const { v3, server, send } = await laggingMember("alice");
  await v3.admin("PUT /kv/quotas/bytes/alice", { limit: 1 });
  const role = server.peek(ROLE) ?? "";
  for (const request of WRITES.filter(([line]) => /v3\/kv\/put|POST \/kv\/txn|a\?value=v$/.test(line))) {
    expect(await send(request, write(ROLE, role)), request[0]).toBe(200);
    expect(await send(request, newRequest("DELETE", ROLE)), request[0]).toBeOneOf([401, 403]);
    await server.do(write(ROLE, role));
  }
});

test("no write of a large burst commits after a revocation", async () => {
  const { server, send } = await laggingMember("alice");
  const revocation = write(ROLE, '{"role":"alice"}');
  const burst = Array.from({ length: 100 }, () => send(["PUT /v2/keys/alice/new", "alice"], revocation));

  expect(new Set(await Promise.all(burst))).toEqual(new Set([401]));
  expect(server.peek("/1/alice/new")).toBeNull();
});

test("a write depends on each role of its user", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const { server } = api;
  const roles = ["a", "b", "c"];
  await server.do(write(USER, JSON.stringify({ ...JSON.parse(server.peek(USER) ?? ""), roles })));
  for (const revoked of roles) {
    for (const [line, body] of [
      [`PUT /v2/keys/${revoked}/key`],
      [`PUT /kv/raw/${revoked}/key`, "v"],
      ["POST /kv/txn", { writes: [set(`/${revoked}/key`)] }],
    ] as const) {
      for (const role of roles)
        await server.do(
          write(
            `/2/roles/${role}`,
            JSON.stringify({ role, permissions: { kv: { read: [], write: [`/${role}/*`] } } }),
          ),
        );
      expect((await api.send(line, body, "alice"))[0], line).toBeLessThan(300);
      const index = server.etcdIndex;

      const revoking = server.do(newRequest("DELETE", `/2/roles/${revoked}`));
      expect((await api.send(line, body, "alice"))[0], line).toBe(401);

      await revoking;
      expect(server.etcdIndex, line).toBe(index + 1);
    }
  }
});

test.for([USER, ROLE, TOKEN_KEY_PATH])(
  "a v3 write has no effect if the preceding entry deletes %s",
  async (path) => {
    const { v3, alice } = await V3Client.withUsers();
    const { server } = v3.api;
    const commit = server.v3.commit.bind(server.v3);
    const spy = vi.spyOn(server.v3, "commit").mockImplementationOnce(async (...args) => {
      const [, response] = await Promise.all([server.do(newRequest("DELETE", path)), commit(...args)]);
      return response;
    });

    expect((await v3.post("/kv/put", { key: "/alice/a" }, alice))["status"]).toBeOneOf([401, 403]);

    expect(spy).toHaveBeenCalledOnce();
    expect(server.peek("/1/alice/a")).toBeNull();
  },
);

test("a guest's write depends on the guest role", async () => {
  const { v3 } = await V3Client.withUsers();
  for (const [line, body] of [["PUT /v2/keys/a"], ["POST /kv/txn", { writes: [set("/a")] }]] as const) {
    await v3.setRole("guest", ["/*"]);
    const revoking = v3.api.server.do(write("/2/roles/guest", '{"role":"guest"}'));
    expect((await v3.api.send(line, body))[0]).toBe(401);
    await revoking;
  }
});

test.for<Write>([
  ["POST /v3/kv/put", "alice", { key }],
  ["POST /v3/kv/range", "alice", { key }],
  ["POST /v3/lease/grant", "alice", { TTL: 60 }],
  ["POST /v3/auth/user/list", "root", {}],
])("%s succeeds with a role that the member has yet to see", async (request) => {
  const { v3, user, send } = await laggingMember(request[1]);
  await v3.api.server.do(write(USER, JSON.stringify({ ...user, roles: [] })));

  expect(await send(request, write(USER, JSON.stringify(user)))).toBe(200);
  expect(v3.records.filter(({ outcome }) => outcome === "denied")).toEqual([]);
});

test("without a quorum, only a v3 call that needs none is denied", async () => {
  const { v3, alice } = await V3Client.withUsers();
  vi.spyOn(v3.api.server, "readBarrier").mockRejectedValue(
    new EtcdError(ErrorCode.RaftInternal, "timed out", 0),
  );
  const codeOf = async (path: string, body: object, token?: string) =>
    (await v3.post(path, body, token))["code"];

  expect(await codeOf("/kv/range", { key: "health" }, alice)).toBe(14);
  expect(await codeOf("/kv/range", { key: "health" })).toBe(14);
  expect(await codeOf("/kv/put", { key: "health" }, alice)).toBe(14);
  expect(await codeOf("/kv/range", { key: "health", serializable: true }, alice)).toBe(7);
  expect(await codeOf("/maintenance/defragment", {}, alice)).toBe(7);
});

test.for([
  { wait: "a long barrier", waitMs: 1_000, hasLeader: true, isGone: true, isWritten: false },
  { wait: "a leader election", waitMs: 0, hasLeader: false, isGone: true, isWritten: false },
  { wait: "a short barrier", waitMs: 0, hasLeader: true, isGone: true, isWritten: true },
  { wait: "a long leader election", waitMs: 1_000, hasLeader: false, isGone: false, isWritten: true },
])(
  "a write after $wait (client gone: $isGone) is applied: $isWritten",
  async ({ waitMs, hasLeader, isGone, isWritten }) => {
    await using api = await TestApi.start();
    await api.enableAuth();
    const client = new AbortController();
    const startMs = performance.now();
    const now = vi.spyOn(performance, "now").mockReturnValue(startMs);
    onTestFinished(() => now.mockRestore());
    const leader = vi.spyOn(api.server, "leader", "get").mockReturnValue(hasLeader ? api.server.id : NONE);
    vi.spyOn(api.server, "readBarrier").mockImplementation(async () => {
      now.mockReturnValue(startMs + waitMs);
      leader.mockRestore();
      if (isGone) client.abort();
    });
    const options = { headers: { authorization: `Basic ${btoa("root:secret")}` }, signal: client.signal };

    await api.handler(fakeRequest("PUT", "/v2/keys/a?prevExist=false", options));

    expect(api.server.peek("/1/a") !== null).toBe(isWritten);
  },
);

test("a write that outlives its client keeps the client's guards", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const { server } = api;
  const { modifiedIndex } = server.localState.store.peekNode(ROLE)!;
  const request = { signal: AbortSignal.abort() };
  setAccessGuards(request, () => [
    { path: ROLE, exists: true, value: null, modifiedIndex, createdIndex: null },
  ]);
  await server.do(write("/1/alice/a", "before"), detached(request));

  await server.do(newRequest("DELETE", ROLE));

  await expect(server.do(write("/1/alice/a", "after"), detached(request))).rejects.toThrow(
    AccessChangedError,
  );
  expect(server.peek("/1/alice/a")).toBe("before");
});

/** These need another member, a quota or an account that `laggingMember` lacks. */
const NEEDS_SETUP = /member|leader|v[23]\/auth\/|DELETE \/kv\/quotas/;

test.for(WRITES.filter(([line]) => !NEEDS_SETUP.test(line)))(
  "%s by the role %s does not fail if authentication is switched while it waits",
  async ([line, role, body]) => {
    const [method = "", url = ""] = line.split(" ");
    for (const [wasEnabled, at] of [
      [true, "body"],
      [true, "barrier"],
      [false, "body"],
    ] as const) {
      const { v3, server, token } = await laggingMember(role);
      const text =
        typeof body === "object"
          ? JSON.stringify(body).replace("CREATED", String(server.etcdIndex))
          : (body ?? "");
      await server.do(write("/2/enabled", String(wasEnabled)));
      const toggle = () => server.do(write("/2/enabled", String(!wasEnabled)));
      if (at === "barrier")
        vi.spyOn(server, "readBarrier").mockImplementation(async () => void (await toggle()));
      const authorization = url.startsWith("/v3") ? token : `Basic ${btoa("alice:secret")}`;
      // A body of unknown length is read after a first permission check.
      const request = fakeRequest(method, url, {
        headers: { authorization, "transfer-encoding": "chunked" },
        body: text,
      });
      const arrive = async () => void (at === "body" && (await toggle()));

      const response = await v3.handler({
        ...request,
        body: (limit) => arrive().then(() => request.body(limit)),
        latin1: (limit) => arrive().then(() => request.latin1(limit)),
        chunks: (async function* () {
          await arrive();
          yield* request.chunks;
        })(),
      });

      expect(response.status, `${wasEnabled} ${at} ${await bodyOf(response)}`).toBeLessThan(300);
    }
  },
);

test("a write needs no barrier if its last authentication has found authentication disabled", async () => {
  const { server } = await laggingMember("alice");
  const call = callOf(server, "caller");
  await call.authenticate();
  await call.wait(server.do(write("/2/enabled", "false")));
  await server.do(newRequest("DELETE", "/1/alice/a"), call.request);
  expect(server.peek("/1/alice/a")).toBeNull();
});

test.for([
  ["caller", "a delete", (server, context) => server.do(newRequest("DELETE", "/1/alice/a"), context)],
  ["caller", "a grant", (server, context) => server.leases.grant(60, null, context)],
  ["caller", "a revocation", (server, context) => server.leases.revoke(LEASE, null, context)],
  ["public", "a set", (server, context) => server.do(write("/1/alice/a", "new"), context)],
  [
    "public",
    "a v3 grant",
    (server, context) => server.v3.grant({ id: null, ttl: 60, keptDepth: 0 }, null, context),
  ],
] as const satisfies [Access, string, (server: EtcdServer, context: HttpRequest) => unknown][])(
  "a handler with %s access proposes %s only after a read barrier",
  async ([access, , propose]) => {
    const { server, state } = await laggingMember("alice");
    const call = callOf(server, access);
    if (access === "caller") await call.authenticate();
    const before = state();

    const rejected = propose(server, call.request);
    expect(server.metrics().proposalsPending).toBe(0);
    await expect(rejected).rejects.toThrow("guards or follows a read barrier");
    // A read barrier falls back to a quorum read.
    await server.do(newRequest("QGET", "/1/alice/a"), call.request);
    expect(state()).toEqual(before);

    await call.confirmAccess();
    await expect(propose(server, call.request)).resolves.toBeDefined();
  },
);

test("an embedding program writes without a barrier, also for a request that the handler has served", async () => {
  const { v3, server } = await laggingMember("alice");
  const headers = { authorization: `Basic ${btoa("alice:secret")}` };
  const served = ["/kv/raw/alice/a", "/kv/features"].map((url) => fakeRequest("GET", url, { headers }));
  for (const request of served) await bodyOf(await v3.handler(request));
  const index = server.etcdIndex;

  for (const context of [undefined, new AbortController(), ...served])
    await server.do(newRequest("POST", "/1/queue"), context);

  expect(server.etcdIndex).toBe(index + 4);
});

test.for([
  { key: "b", range_end: "a" },
  { key: "a", range_end: "a" },
  { key: "/b", range_end: "/a" },
])("without a guest role, a guest's delete of the empty range %j is denied", async (range) => {
  const { v3 } = await V3Client.withUsers();
  await v3.admin("DELETE /v2/auth/roles/guest");
  expect(await v3.post("/kv/deleterange", range)).toMatchObject({
    message: "etcdserver: user name is empty",
  });
});

test("at level 0, a key write needs no barrier, and an account change does", async () => {
  await using api = await TestApi.start(0);
  await api.enableAuth();
  const barrier = vi.spyOn(api.server, "readBarrier");
  expect((await api.send("POST /v2/keys/alice/a", undefined, "alice"))[0]).toBe(201);
  expect((await api.send("PUT /kv/raw/alice/b", "v", "alice"))[0]).toBe(201);
  expect(barrier).not.toHaveBeenCalled();
  await api.send("PUT /v2/auth/roles/new", { role: "new" }, "root");
  expect(barrier).toHaveBeenCalledOnce();
});

test("a v2 PUT with guards has the responses, events and counts of one without", async () => {
  const queries = [
    "/a?value=1",
    "/a?value=2&ttl=5",
    "/a?value=3",
    "/a/b?value=4",
    "/d/e?ttl=0",
    "/d?value=5",
    "/?value=6",
    "/_h?value=%ff",
  ];
  const run = async (isEnabled: boolean) => {
    await using api = await TestApi.start();
    await api.enableAuth();
    await api.server.do(write("/2/enabled", String(isEnabled)));
    const { changes, index } = api.server.localState.store;
    const replies = [];
    for (const query of queries) replies.push(await api.send(`PUT /v2/keys${query}`, undefined, "root"));
    const { setsSuccess, setsFail } = api.server.storeStats();
    return { replies, events: [...changes.from(index + 1)], setsSuccess, setsFail };
  };
  expect(await run(true)).toEqual(await run(false));
});

test.for(OTHER_WRITES.filter(([line]) => line.includes("/v2/auth/")))(
  "%s without credentials changes nothing once authentication is enabled",
  async ([line, , body]) => {
    const { v3, server } = await laggingMember("alice");
    const [method = "", url = ""] = line.split(" ");
    await server.do(write("/2/enabled", "false"));
    const [index, readBarrier] = [server.etcdIndex, server.readBarrier.bind(server)];
    const enabling = server.do(write("/2/enabled", "true"));
    vi.spyOn(server, "readBarrier").mockImplementation(async () => (await enabling, readBarrier()));
    const headers = { "content-type": "application/json" };
    const response = await v3.handler(
      fakeRequest(method, url, { headers, body: JSON.stringify(body ?? {}) }),
    );

    expect([response.status, server.etcdIndex]).toEqual([401, index + 1]);
  },
);
