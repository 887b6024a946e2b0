import { REJECTION_HEADER } from "@kv/http/internal/runtime";
import { describe, expect, onTestFinished, test } from "vitest";
import { useCheapBcrypt } from "../../../test/support/cheap-bcrypt.ts";
import { routeDepsOf, set, TestApi } from "../../../test/support/http/api.ts";
import { bodyOf, fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { withWriteIds } from "./write-ids.ts";

interface Options {
  readonly id?: string;
  readonly body?: string | object;
  readonly user?: string;
  readonly headers?: Record<string, string>;
}

const LARGE = "x".repeat(70_000);

/** A member, and a client that reports all that a repeat must preserve. */
async function start(featureLevel: 0 | 3 = 3) {
  const api = await TestApi.start(featureLevel);
  onTestFinished(() => api[Symbol.asyncDispose]());
  const send = async (line: string, { id, body, user, headers }: Options = {}) => {
    const [method = "", url = ""] = line.split(" ");
    const text = typeof body === "object" ? JSON.stringify(body) : (body ?? "");
    const all = {
      "content-length": String(text.length),
      ...(id !== undefined && { "x-kv-write-id": id }),
      ...(user !== undefined && { authorization: `Basic ${btoa(`${user}:secret`)}` }),
      ...headers,
    };
    const response = await api.handler(fakeRequest(method, url, { headers: all, body: text }));
    const [position, state, ageMs] = headerOf(response, "X-Kv-Write")?.split(" ") ?? [];
    const reply = { status: response.status, body: await bodyOf(response), etag: headerOf(response, "ETag") };
    return { reply, json: JSON.parse(reply.body || "{}"), position, state, ageMs: Number(ageMs) };
  };
  /** Replaces the table with what a snapshot would restore. */
  const reload = (): void => {
    const { sessions } = api.server.localState.store;
    const table = sessions.save();
    const saved = table.sessions.map((session) => ({
      ...session,
      outcomes: [...session.outcomes].map(
        ([number, outcome]) => [number, outcome && { ...outcome, content: String(outcome.content) }] as const,
      ),
    }));
    sessions.load({ ...table, sessions: saved });
  };
  return { api, send, reload };
}

const CHECK = { key: "/alice/a", value: "old" };

/** The request, its body, its status, and its headers. LEASE stands for a lease's ID. */
const WRITES: [string, Options["body"], number, Options["headers"]?][] = [
  ["PUT /v2/keys/alice/a", "value=new", 200],
  ["PUT /v2/keys/alice/a?noValueOnSuccess=true", "value=new", 200],
  ["PUT /v2/keys/alice/new", "value=%FF%FE&ttl=100", 201],
  ["PUT /v2/keys/alice/new", `value=${LARGE}`, 201],
  ["PUT /v2/keys/alice/new?prevExist=false", "value=", 201],
  ["PUT /v2/keys/alice/a?prevExist=false", "value=new", 412],
  ["PUT /v2/keys/alice/a?prevValue=old", "value=new", 200],
  ["PUT /v2/keys/alice/a?prevValue=other", "value=new", 412],
  ["PUT /v2/keys/alice/a?prevExist=true", "refresh=true&ttl=100", 200],
  ["PUT /v2/keys/alice/a", "refresh=true&ttl=100", 200],
  ["PUT /v2/keys/alice/new?dir=true", undefined, 201],
  ["PUT /v2/keys/alice/dir?dir=true&prevExist=true", "ttl=100", 200],
  ["PUT /v2/keys/alice/a/below", "value=new", 400],
  ["PUT /v2/keys/alice/a?ttl=soon", undefined, 400],
  ["POST /v2/keys/alice/dir", "value=new", 201],
  ["DELETE /v2/keys/alice/a", undefined, 200],
  ["DELETE /v2/keys/alice/dir?recursive=true", undefined, 200],
  ["DELETE /v2/keys/alice/new", undefined, 404],
  [
    "POST /kv/txn",
    { checks: [CHECK], reads: [{ key: "/alice/a" }, { key: "/alice/new" }], writes: [set("/alice/a")] },
    200,
  ],
  ["POST /kv/txn", { reads: [{ key: "/alice/leased" }], writes: [set("/alice/a")] }, 200],
  [
    "POST /kv/txn",
    { checks: [CHECK, { ...CHECK, value: "" }], reads: [{ key: "/alice/a" }], writes: [set("/alice/b")] },
    412,
  ],
  ["POST /kv/txn", { writes: [{ op: "append", key: "/alice/dir", value: "v" }, set("/alice/dir/x/y")] }, 400],
  ["POST /kv/txn", { writes: [{ op: "append", key: "/alice/log", value: "v" }] }, 200],
  ["POST /kv/txn", { writes: [set("/alice/a", { lease: "0".repeat(16) })] }, 404],
  ["PUT /kv/raw/alice/new", "new", 201],
  ["PUT /kv/raw/alice/a", LARGE, 204],
  ["PUT /kv/raw/alice/new?lease=LEASE", "new", 201],
  ["PUT /kv/raw/alice/new", "new", 201, { "if-none-match": "*" }],
  ["PUT /kv/raw/alice/new", "new", 412, { "if-match": "*" }],
  ["PUT /kv/raw/alice/a", "", 204, { "if-match": "*" }],
  ["PUT /kv/raw/alice/moved", "new", 204],
  ["DELETE /kv/raw/alice/moved", undefined, 204],
  ["DELETE /kv/raw/alice/a", undefined, 204, { "if-none-match": '"other"' }],
  ["POST /kv/leases", { ttl: 60 }, 201],
  ["DELETE /kv/leases/LEASE", undefined, 200],
];

const ADMIN_WRITES: typeof WRITES = [
  ["DELETE /kv/leases?user=alice", undefined, 200],
  ["PUT /kv/quotas/bytes/alice", { limit: 10 }, 200],
  ["DELETE /kv/quotas/bytes/limited", undefined, 200],
  ["DELETE /kv/quotas/bytes/alice", undefined, 404],
  ["POST /kv/auth/rotate-key", undefined, 200],
  ["PUT /v2/auth/users/bob", { user: "bob", password: "p" }, 201],
  ["PUT /v2/auth/users/alice", { user: "alice", grant: ["guest"] }, 200],
  ["DELETE /v2/auth/users/alice", undefined, 200],
  ["PUT /v2/auth/roles/new", { role: "new" }, 201],
  ["PUT /v2/auth/roles/alice", { role: "alice" }, 409],
  ["PUT /v2/auth/roles/alice", { role: "alice", grant: { kv: { read: ["/b"] } } }, 200],
  ["DELETE /v2/auth/roles/alice", undefined, 200],
  ["DELETE /v2/auth/enable", undefined, 200],
];

describe.each([
  [undefined, WRITES],
  ["alice", WRITES],
  ["root", ADMIN_WRITES],
])("as %s", (user, writes) => {
  test.each(writes)(
    "every copy of %s (%#) gets one response, and one is applied",
    async (line, body, status, headers) => {
      using _ = useCheapBcrypt();
      const { api, send, reload } = await start();
      const v3 = (key: string) => api.send("POST /v3/kv/put", { key: btoa(key), value: btoa("old") });
      for (const key of ["/alice/a", "/alice/dir/x", "/alice/moved", "/alice/moved/child"]) await v3(key);
      await api.send("DELETE /v2/keys/alice/moved/child");
      await api.send("PUT /kv/quotas/bytes/limited", { limit: 0 });
      if (user !== undefined) await api.enableAuth();
      const lease = await api.grant(60, user && "alice");
      await api.txn({ writes: [set("/alice/leased", { lease })] }, user);
      const copy = () =>
        send(line.replace("LEASE", lease), { id: "id", ...(body && { body }), user, headers } as Options);

      const concurrent = await Promise.all([copy(), copy()]);
      // The outcome must not depend on the keys any more.
      await api.txn(
        { writes: [{ op: "delete", key: "/alice", recursive: true }, set("/alice/new")] },
        user && "root",
      );
      const { etcdIndex } = api.server;
      const late = await copy();
      reload();
      const reloaded = await copy();

      const first = concurrent.find(({ state }) => state === "recorded");
      const repeats = [...concurrent.filter((other) => other !== first), late, reloaded];
      expect(first?.reply.status).toBe(status);
      expect(repeats.map(({ state }) => state)).toEqual(["repeated", "repeated", "repeated"]);
      for (const { reply } of repeats) expect(reply).toEqual(first?.reply);
      expect(api.server.etcdIndex).toBe(etcdIndex);
      expect(api.server.leases.local.all().length).toBeLessThanOrEqual(2);
    },
  );
});

test.each([
  ["PUT /v2/keys/a", "value=v"],
  ["PUT /v2/keys/a?prevExist=true", "value=v"],
  ["POST /kv/txn", { checks: [{ key: "/a", exists: true }], writes: [set("/a")] }],
])("%s takes one entry, whether it succeeds or fails", async (line, body) => {
  const { api, send } = await start();
  const { raftIndex } = api.server;

  await send(line, { id: "id", body });

  expect(api.server.raftIndex).toBe(raftIndex + 1);
});

test("a large outcome is repeated without its values", async () => {
  const { api, send } = await start();
  const twice = async (line: string, body: string | object) => {
    await api.txn({ writes: [set("/a", { value: LARGE })] });
    const id = crypto.randomUUID();
    const [first, second] = [await send(line, { id, body }), await send(line, { id, body })];
    expect([first.state, second.state]).toEqual(["recorded", "abridged"]);
    expect([first, second].map(({ reply }) => reply.body.includes(LARGE))).toEqual([true, false]);
    return second.json;
  };

  expect(await twice("PUT /v2/keys/a", "value=new")).toMatchObject({
    node: { value: "new" },
    prevNode: { key: "/a" },
  });
  expect(await twice("PUT /v2/keys/a?prevValue=b", "value=new")).toMatchObject({ errorCode: 101 });
  expect(await twice("POST /kv/txn", { reads: [{ key: "/a" }], writes: [set("/b")] })).toMatchObject({
    reads: [{ key: "/a" }],
  });
  expect(api.server.localState.store.sessions.sizeBytes).toBeLessThan(5_000);
});

test("a repeat that a quota would reject gets the first outcome, and a rejection stays one", async () => {
  const { api, send } = await start();
  const append = (id: string) => send("POST /v2/keys/dir", { id, body: "value=v" });
  const applied = await append("applied");
  await api.send("PUT /kv/quotas/bytes/dir", { limit: 0 });

  const [repeat, rejected] = [await append("applied"), await append("rejected")];
  await api.send("DELETE /kv/quotas/bytes/dir");

  expect(repeat.reply).toEqual(applied.reply);
  expect(rejected).toMatchObject({ reply: { status: 403 }, state: "recorded" });
  expect(await append("rejected")).toMatchObject({ reply: rejected.reply, state: "repeated" });
});

describe.each(["alice", "guest"])("after %s loses the permission", (name) => {
  test.each([
    ["PUT /v2/keys/alice/a", "value=new", 200],
    ["PUT /v2/keys/alice/a?prevValue=other", "value=new", 412],
    ["PUT /kv/raw/alice/a", "new", 204],
    ["POST /kv/txn", { reads: [{ key: "/alice/a" }], writes: [set("/alice/b")] }, 200],
  ])("a repeat of %s gets its outcome without values", async (line, body, status) => {
    const { api, send } = await start();
    await api.txn({ writes: [set("/alice/a", { value: "hidden" })] });
    await api.enableAuth();
    const kv = { read: ["/alice/*"], write: ["/alice/*"] };
    await api.send("PUT /v2/auth/roles/guest", { role: "guest", grant: { kv } }, "root");
    const options = { id: "id", body, ...(name === "alice" && { user: name }) };
    await send(line, options);
    await api.send(`PUT /v2/auth/roles/${name}`, { role: name, revoke: { kv } }, "root");

    const repeat = await send(line, options);

    expect(repeat).toMatchObject({ reply: { status }, state: "abridged" });
    expect(repeat.reply.body).not.toContain("hidden");
  });
});

test.each(["", "?prevValue=other"])(
  "a user who may only write sees no value in a repeat of PUT%s",
  async (query) => {
    const { api, send } = await start();
    await api.txn({ writes: [set("/exact", { value: "hidden" })] });
    await api.enableAuth();
    const copy = () => send(`PUT /v2/keys/exact${query}`, { id: "id", body: "value=new", user: "alice" });

    const [first, second] = [await copy(), await copy()];

    expect(second.reply).toEqual(first.reply);
    expect(second.reply.body).not.toContain("hidden");
  },
);

test("another user or another request gets error 606, and changes nothing", async () => {
  const { api, send } = await start();
  await api.enableAuth();
  const own = { id: "id", body: "v", user: "alice" };
  const first = await send("PUT /kv/raw/alice/a", own);
  const { etcdIndex } = api.server;

  const others = [
    await send("PUT /kv/raw/alice/a", { ...own, user: "root" }),
    await send("PUT /kv/raw/alice/a", { ...own, body: "w" }),
    await send("PUT /kv/raw/alice/a", { ...own, headers: { "if-match": "*" } }),
    await send("PUT /kv/raw/alice/a?ttl=5", own),
    await send("PUT /kv/raw/alice/b", own),
    await send("DELETE /kv/raw/alice/a", { id: "id", user: "alice" }),
  ];
  await send("PUT /v2/keys/alice/a?prevValue=other", { ...own, id: "form", body: "value=v" });
  others.push(await send("PUT /v2/keys/alice/a?prevValue=other", { ...own, id: "form", body: "value=w" }));

  for (const { reply, json } of others) expect([reply.status, json.errorCode]).toEqual([422, 606]);
  expect((await send("PUT /kv/raw/alice/a", { id: "id", body: "v" })).reply.status).toBe(401);
  expect(api.server.etcdIndex).toBe(etcdIndex);
  expect((await send("PUT /kv/raw/alice/a", own)).reply).toEqual(first.reply);
});

test("a denied guest and a failed login write no entry", async () => {
  const { api, send } = await start();
  await api.enableAuth();
  const { raftIndex } = api.server;

  const replies = [
    await send("PUT /v2/keys/a", { id: "id" }),
    await send("PUT /v2/keys/a?ttl=soon", { id: "id" }),
    await send("PUT /v2/keys/a", { id: "id", user: "nobody" }),
    await send("PUT /v2/keys/a?ttl=soon", { id: "id", user: "nobody" }),
  ];

  expect(replies.map(({ reply, state }) => [reply.status, state])).toEqual(
    [401, 400, 401, 400].map((status) => [status, undefined]),
  );
  expect(api.server.raftIndex).toBe(raftIndex);
});

test.each([
  [500, "overloaded"],
  [500, "unavailable"],
  [503, "overloaded"],
  [500, null],
])("status %d with the rejection %j is temporary, so the next copy is applied", async (status, reason) => {
  const { api, send } = await start();
  const headers = reason === null ? [] : [[REJECTION_HEADER, reason] as const];
  const failing = withWriteIds(api.server, routeDepsOf(api.server), () => ({ status, headers, body: "" }));

  await failing(fakeRequest("PUT", "/v2/keys/a", { headers: { "x-kv-write-id": "id" } }));

  expect(await send("PUT /v2/keys/a", { id: "id" })).toMatchObject({
    reply: { status: 201 },
    state: "recorded",
  });
});

test("a redirect leaves the ID to the request that follows it", async () => {
  const { api, send } = await start();

  const redirect = await api.handler(
    fakeRequest("PUT", "/v2/keys//a", { headers: { "x-kv-write-id": "id" } }),
  );

  expect(redirect.status).toBe(301);
  expect(await send("PUT /v2/keys/a", { id: "id" })).toMatchObject({ reply: { status: 201 } });
});

test("a late copy does not overwrite a later write of its session", async () => {
  const { api, send } = await start();
  await send("PUT /v2/keys/a", { id: "s 2 2 0", body: "value=later" });

  const late = await send("PUT /v2/keys/a", { id: "s 1 1 0", body: "value=earlier" });

  expect(late).toMatchObject({
    reply: { status: 410 },
    json: { errorCode: 607 },
    state: "forgotten",
    ageMs: 0,
  });
  expect(api.server.peek("/1/a")).toBe("later");
});

test("a copy from an ended session is rejected, with the age of the session's last write", async () => {
  const { api, send } = await start();
  await api.advance(5_000);
  await send("POST /v2/keys/dir", { id: "s 1 1 0" });
  await api.advance(605_000);
  const { etcdIndex } = api.server;

  const late = await send("POST /v2/keys/dir", { id: "s 1 1 0" });

  expect(late).toMatchObject({ state: "forgotten", ageMs: 605_000, position: "1" });
  expect(api.server.etcdIndex).toBe(etcdIndex);
});

test.each(["used", "new"])(
  "after the table has forgotten an ID, the bare ID %j counts as new",
  async (id) => {
    const { api, send } = await start();
    await send("POST /v2/keys/dir", { id: "used" });
    const { sessions } = api.server.localState.store;
    sessions.load(sessions.saveEnded());

    expect(await send("POST /v2/keys/dir", { id })).toMatchObject({
      reply: { status: 201 },
      state: "recorded",
    });
  },
);

test("only a question that has the header is confirmed, and a page can send the ID in Accept", async () => {
  const { send } = await start();
  const accept = "*/*; expose=etcd-headers; write-id=s+1+1+0";

  expect((await send("GET /kv/features")).position).toBeUndefined();
  expect((await send("GET /kv/features", { id: "s" })).position).toBe("0");
  expect((await send("PUT /v2/keys/a", { headers: { accept } })).state).toBe("recorded");
  expect((await send("PUT /v2/keys/a", { id: "s 1 1 0" })).state).toBe("repeated");
});

test.each([0, 3] as const)(
  "with the setting %d, a read can ask with *, which records nothing",
  async (level) => {
    const { api, send } = await start(level);

    for (const key of ["/a", "/b"]) {
      const reply = await send("POST /kv/txn", { id: "*", body: { reads: [{ key }] } });
      expect(reply).toMatchObject({ json: { reads: [null] }, position: level === 0 ? undefined : "0" });
    }
    expect(api.server.localState.store.sessions.save().sessions).toEqual([]);
  },
);

test.each([0, 3] as const)("with the setting %d, a transaction with writes rejects *", async (level) => {
  const { api, send } = await start(level);

  const reply = await send("POST /kv/txn", {
    id: "*",
    body: { writes: [{ op: "set", key: "/a", value: "v" }] },
  });

  expect(reply.json).toMatchObject({ errorCode: 209, cause: expect.stringContaining("X-Kv-Write-Id") });
  expect(api.server.peek("/1/a")).toBeNull();
});

test.each([
  [3, "PUT /v2/keys/a", "*", 209],
  [3, "PUT /kv/raw/a", "*", 209],
  [3, "POST /v3/kv/put", "*", 605],
  [0, "PUT /v2/keys/a", "*", 600],
  [3, "PUT /v2/keys/a", "", 209],
  [3, "PUT /v2/keys/a", "x".repeat(65), 209],
  [3, "PUT /v2/keys/a", "s 1 1", 209],
  [3, "PUT /v2/keys/a", "s 1 2 0", 209],
  [3, "PUT /v2/keys/a", "s 1 1 9999999999999999", 209],
  [3, "POST /kv/members", "id", 605],
  [3, "POST /v2/members", "id", 605],
  [3, "POST /v3/kv/put", "id", 605],
  [0, "PUT /v2/keys/a", "id", 600],
] as const)("with the setting %d, %s with the ID %j is error %d", async (level, line, id, errorCode) => {
  const { api, send } = await start(level);

  expect(await send(line, { id })).toMatchObject({ json: { errorCode }, position: undefined });
  expect(api.server.peek("/1/a")).toBeNull();
  expect((await send("GET /kv/features", { id: "s" })).position).toBe(level === 0 ? undefined : "0");
});

const LONG_KEY = `/${"k".repeat(10_000)}`;

test.each([
  ["a v2 write", `PUT /v2/keys${LONG_KEY}`, "value=new"],
  ["a previous value", "PUT /v2/keys/a", "value=new"],
  ["a failed comparison", "PUT /v2/keys/a?prevValue=other", "value=new"],
  ["a transaction's write", "POST /kv/txn", { writes: [{ op: "delete", key: LONG_KEY }] }],
  ["a transaction's read", "POST /kv/txn", { reads: [{ key: "/a" }], writes: [set("/b")] }],
  ["a handler's response", "PUT /v2/auth/roles/r", { role: "r", permissions: { kv: { read: [LONG_KEY] } } }],
])("the table charges for all the text that it keeps of %s", async (_, line, body) => {
  const { api, send } = await start();
  await api.txn({ writes: [set("/a", { value: "x".repeat(10_000) })] });

  await send(line, { id: "id", body });

  const { sessions } = api.server.localState.store;
  const outcomes = sessions.save().sessions.flatMap((session) => [...session.outcomes]);
  const { length } = outcomes.map(([, outcome]) => String(outcome?.content)).join("");
  expect(length).toBeGreaterThan(10_000);
  expect(sessions.sizeBytes).toBeGreaterThan(length);
});

test("the table takes its memory from the event history, and not from the keys", async () => {
  const { api, send } = await start();
  await api.txn({ writes: [set("/a", { value: "x".repeat(60_000) })] });
  const { store } = api.server.localState;
  const before = api.server.metrics().memory!.used;

  for (let id = 0; id < 10; id++)
    await send("POST /kv/txn", {
      id: String(id),
      body: { checks: [CHECK], reads: [{ key: "/a" }], writes: [set("/b")] },
    });

  const after = api.server.metrics().memory!.used;
  expect(store.sessions.sizeBytes).toBeGreaterThan(1_200_000);
  expect(after.keysBytes).toBe(before.keysBytes);
  expect(after.historyBytes).toBe(before.historyBytes + store.sessions.sizeBytes);
});
