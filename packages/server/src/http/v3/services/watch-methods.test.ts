import type { ClientHttp2Session } from "node:http2";
import { expect, test, vi } from "vitest";
import { Authorizer } from "../../../auth/authorizer.ts";
import { rejection } from "../../../errors/rejection.ts";
import { encodeFrame } from "../../../entries/v3/protobuf.ts";
import { WATCH_REQUEST, type WatchRequest, type WatchResponse } from "../../../entries/v3/watch-messages.ts";
import { brief, create, prefix, PROGRESS, responseDecoder } from "../../../../test/support/v3-watch.ts";
import { checkedHandler } from "../../../../test/support/http/leak-check.ts";
import { call, listen, unary, until } from "../../../../../http/test/support/grpc-listener.ts";
import { bodyOf } from "../../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../../http/test/support/silent-logger.ts";
import { KeyMetrics } from "../../v2/keys/key-metrics.ts";
import { V3Client } from "../../../../test/support/http/v3-client.ts";

vi.mock(import("../../../../../http/src/memory/allocation.ts"), async (original) => ({
  ...(await original()),
  readerLimitBytes: () => 2_000_000,
}));

const DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

async function serve({ api }: V3Client, watchProgressMs?: number) {
  const [metrics, shutdown] = [new KeyMetrics(), new AbortController()];
  const { dial } = await listen(
    checkedHandler(api.server, { logger: silentLogger, metrics, shutdown: shutdown.signal, watchProgressMs }),
  );
  return { dial, shutdown, metrics: metrics.streams };
}

function watch(session: ClientHttp2Session, headers: Record<string, string> = {}) {
  const { stream, result } = call(session, "/etcdserverpb.Watch/Watch", headers);
  const decode = responseDecoder();
  const responses: WatchResponse[] = [];
  stream.on("data", (chunk: Buffer) => responses.push(...decode(chunk)));
  /** Sends the requests, and returns the next responses without their revisions. */
  const exchange = async (requests: WatchRequest[], count = requests.length) => {
    stream.write(Buffer.concat(requests.map((request) => encodeFrame(WATCH_REQUEST, request))));
    await until(() => expect(responses.length).toBeGreaterThanOrEqual(count));
    return responses.splice(0, count).map((response) => brief(response).replace(/@\d+/, ""));
  };
  const status = result().then(
    (end) => `${String(end.status)} ${decodeURIComponent(String(end.fields["grpc-message"]))}`,
  );
  return { stream, responses, exchange, status };
}

test.each([
  [200, 200],
  [1, 100],
  [600_000, 5_000],
])("a progress interval of %i ms notifies every %i ms", async (settingMs, intervalMs) => {
  const v3 = await V3Client.start();
  const { dial } = await serve(v3, settingMs);
  const { exchange } = watch(dial());
  await exchange([create("a", { progressNotify: true })]);
  for (const id of [1, 2]) {
    v3.api.clock.advance(intervalMs - 1);
    expect(await exchange([create("b")])).toEqual([`${id} created`]);
    v3.api.clock.advance(1);
    expect(await exchange([], 1)).toEqual(["0"]);
  }
});

test("sends each response as one line of JSON, and an error as the last line", async () => {
  const v3 = await V3Client.start();
  const shutdown = new AbortController();
  const handler = checkedHandler(v3.api.server, { logger: silentLogger, shutdown: shutdown.signal });
  const { header } = await v3.post("/kv/put", { key: "a", value: "1" });
  await v3.post("/kv/deleterange", { key: "a" });
  const body = JSON.stringify({
    create_request: { key: btoa("a"), start_revision: header.revision, prev_kv: true },
  });
  const text = bodyOf(await handler(v3.requestOf("/watch", body)));
  await v3.api.advance(200);
  shutdown.abort();

  const kv = { key: btoa("a"), value: btoa("1"), mod_revision: header.revision };
  expect(
    (await text)
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line)),
  ).toMatchObject([
    { result: { created: true } },
    { result: { events: [{ kv }, { type: "DELETE", prev_kv: kv }] } },
    { error: { code: 14, http_status: "Service Unavailable" } },
  ]);
});

test("serves a half-closed call until an outage, if it requires a leader, or else until shutdown", async () => {
  const v3 = await V3Client.start();
  const { dial, shutdown } = await serve(v3);
  const [strict, lenient] = [watch(dial(), { hasleader: "true" }), watch(dial())];
  for (const client of [strict, lenient]) await client.exchange([create("a")]);
  lenient.stream.end();

  vi.spyOn(v3.api.server.localState, "outage").mockReturnValue("no-leader");
  await v3.api.advance(300);
  expect(await strict.status).toBe("14 etcdserver: no leader");
  await v3.post("/kv/put", { key: "a" });
  await until(() => expect(lenient.responses).toMatchObject([{ events: [{ kv: { key: "a" } }] }]));
  shutdown.abort();
  expect(await lenient.status).toBe("14 etcdserver: server stopped");
});

test("a call that requires a leader can start during a leadership transfer, but not during an outage", async () => {
  const v3 = await V3Client.start();
  const { dial } = await serve(v3);
  const { server } = v3.api;
  vi.spyOn(server, "leader", "get").mockReturnValue("0" as typeof server.leader);

  expect(await watch(dial(), { hasleader: "true" }).exchange([create("a")])).toEqual(["0 created"]);
  vi.spyOn(server.localState, "outage").mockReturnValue("no-leader");
  expect(await watch(dial(), { hasleader: "true" }).status).toBe("14 etcdserver: no leader");
});

test("needs permission for a whole range, and ends a watch when the permission or the user goes", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const client = watch((await serve(v3)).dial(), { token: alice });
  expect(
    await client.exchange([create(prefix("/alice")), create(prefix("/alice/")), create("/public/a")]),
  ).toEqual([`-1 created canceled ${DENIED}`, "0 created", "1 created"]);

  await v3.admin("PUT /v2/auth/roles/alice", { role: "alice", revoke: { kv: { read: ["/alice/*"] } } });
  for (const key of ["/alice/a", "/public/a"]) await v3.post("/kv/put", { key }, root);
  expect(await client.exchange([PROGRESS], 3)).toEqual([`0 canceled ${DENIED}`, "1 +/public/a", "-1"]);

  await v3.admin("DELETE /v2/auth/users/alice");
  await v3.post("/kv/put", { key: "/public/a" }, root);
  expect(await client.status).toBe("14 etcdserver: invalid auth token");
  expect(client.responses).toEqual([]);
});

test("cancels the watches that a guest may not have when auth is enabled", async () => {
  const v3 = await V3Client.start();
  const client = watch((await serve(v3)).dial());
  await client.exchange([create("/alice/a"), create("/public/a")]);

  await v3.api.enableAuth();
  await v3.post("/kv/put", { key: "/alice/a" }, await v3.login("root"));

  expect(await client.exchange([PROGRESS], 2)).toEqual([
    expect.stringMatching(/^0 canceled .*user name is empty/),
    "-1",
  ]);
});

test("rejects a user's leaked watches but not another user's, and counts each watch", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const { dial, metrics } = await serve(v3);
  const top = async () =>
    (await v3.api.server.usage.top()).clients.find(({ name }) => name === "alice")?.watches;
  const session = dial();
  const [first, leaking] = [watch(session, { token: alice }), watch(session, { token: alice })];
  await first.exchange([create("/alice/a"), create("/alice/b")]);

  const responses = await leaking.exchange(Array.from({ length: 2_000 }, (_, at) => create(`/alice/${at}`)));
  const openCount = responses.filter((response) => response.endsWith("created")).length;
  expect(openCount).toBeGreaterThan(500);
  expect(responses.at(-1)).toMatch(/^-1 created canceled kv: the memory budget/);
  const others = await watch(dial(), { token: root }).exchange(
    Array.from({ length: 20 }, () => create("/a")),
  );
  expect(others.at(-1)).toBe("19 created");
  await unary(session, "/etcdserverpb.Maintenance/Status", Buffer.alloc(5), { token: alice });
  expect([await top(), metrics.v3Watches]).toEqual([openCount + 2, openCount + 22]);

  leaking.stream.destroy();
  await until(async () => expect([await top(), metrics.v3Watches]).toEqual([2, 22]));
  expect(await first.exchange(Array.from({ length: 20 }, () => create("/alice/a")))).toContain("21 created");
});

test("lets a client resume if the member is too busy to verify its password again", async () => {
  const { v3 } = await V3Client.withUsers();
  const client = watch((await serve(v3)).dial(), { authorization: `Basic ${btoa("alice:secret")}` });
  await client.exchange([create("/alice/a")]);
  using _ = vi.spyOn(Authorizer.prototype, "identify").mockRejectedValue(rejection("overloaded", ""));

  await client.exchange([PROGRESS], 0);

  expect(await client.status).toBe("14 etcdserver: too many requests");
});
