import { expect, test } from "vitest";
import type { HttpResponse } from "@kv/rafthttp/http";
import type { ReadinessLevel } from "../../api/server-api.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import {
  bodyOf,
  fakeRequest,
  headerOf,
  type FakeRequestOptions,
} from "../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

/** Returns a member that is not ready until `becomeReady` is called. */
function starting() {
  const server = new MemoryServer(() => 0n);
  const start = Promise.withResolvers<string | null>();
  const needs: ReadinessLevel[] = [];
  const readiness = {
    isReady: false,
    wait(need: ReadinessLevel): Promise<string | null> {
      needs.push(need);
      return start.promise;
    },
  };
  const handler = checkedHandler(Object.assign(server, { readiness }), {
    now: () => 0n,
    logger: silentLogger,
  });
  const send = async (method: string, url: string, options?: FakeRequestOptions): Promise<HttpResponse> =>
    handler(fakeRequest(method, url, options));
  const becomeReady = (): void => {
    readiness.isReady = true;
    start.resolve(null);
  };
  return { server, send, becomeReady, reject: start.resolve, needs };
}

const set = (value: string) => ({ dir: false, value, expiration: null, refresh: false });

test.each([
  ["GET", "/v2/keys/a", '"value":"1"'],
  ["HEAD", "/v2/keys/a", ""],
  ["GET", "/v2/keys/a?wait=true&waitIndex=1", '"value":"1"'],
  ["GET", "/v2/members", '"name":"memory"'],
  ["GET", "/v2/machines", "http://localhost:2379"],
  ["GET", "/v2/stats/store", '"setsSuccess":2'],
  ["GET", "/v2/auth/enable", '{"enabled":true}'],
  ["GET", "/version", '"etcdcluster":"2.3.0"'],
])("%s %s responds from the recovered state", async (method, url, part) => {
  const { server, send, becomeReady } = starting();
  server.clusterVersion = null;
  const response = send(method, url);

  server.store.set("/1/a", set("1"));
  server.store.set("/2/enabled", set("true"));
  server.store.create("/2/roles/guest", {
    ...set('{"role":"guest","permissions":{"kv":{"read":["/*"],"write":null}}}'),
    unique: false,
  });
  server.clusterVersion = "2.3.0";
  becomeReady();

  expect((await response).status).toBe(200);
  expect(await bodyOf(await response)).toContain(part);
});

test("rejects raft requests on the client port without waiting for readiness", async () => {
  const { send } = starting();

  const responses = await Promise.all([send("POST", "/raft"), send("GET", "/raft/stream/msgapp/1")]);

  expect(responses.map(({ status }) => status)).toEqual([404, 404]);
  expect(await bodyOf(responses[0])).toMatch(/^this is a client port.*kvctl member update [0-9a-f]+ URL$/m);
});

test("does not accept an unauthenticated write before auth state is loaded", async () => {
  const { server, send, becomeReady } = starting();
  const response = send("PUT", "/v2/keys/a", { body: "value=1" });

  server.store.set("/2/enabled", set("true"));
  becomeReady();

  expect(await bodyOf(await response)).toContain('"errorCode":110');
});

test("writes and quorum reads need a higher readiness level than local reads", async () => {
  const { send, needs, becomeReady } = starting();

  const responses = [
    send("GET", "/v2/keys/a?recursive=true"),
    send("GET", "/v2/keys/a?quorum=true"),
    send("GET", "/v2/keys/a?%71uorum=true"),
    send("DELETE", "/v2/keys/a"),
    send("POST", "/v2/members"),
  ];
  becomeReady();
  await Promise.all(responses);

  expect(needs).toEqual(["state", "log", "log", "log", "log"]);
});

test.each(["quorum=false&recursive=false&sorted=false", "quorum=False", "quorum=0", "cache=%2F", "%zz"])(
  "a read with %s needs only local state",
  async (query) => {
    const { send, needs, becomeReady } = starting();

    const response = send("GET", `/v2/keys/a?${query}`);
    becomeReady();
    await response;

    expect(needs).toEqual(["state"]);
  },
);

test("reports a failed wait in the resource's error format", async () => {
  const { send, reject } = starting();
  reject("no leader yet");

  const [key, members] = await Promise.all([send("GET", "/v2/keys/a"), send("GET", "/v2/members")]);

  expect(key.status).toBe(500);
  expect(await bodyOf(key)).toBe(
    '{"errorCode":300,"message":"Raft Internal Error","cause":"no leader yet","index":0}\n',
  );
  expect(await bodyOf(await send("POST", "/kv/txn"))).toContain(
    '"request rejected (unavailable): no leader yet"',
  );
  expect(JSON.parse(await bodyOf(await send("POST", "/v3/kv/put")))).toMatchObject({
    code: 14,
    message: "no leader yet",
  });
  expect(members.status).toBe(503);
  expect(await bodyOf(members)).toBe('{"message":"no leader yet"}');
  expect(headerOf(members, "X-Etcd-Cluster-Id")).toBe("cdf818194e3a8c32");
});

test("/health and OPTIONS do not wait", async () => {
  const { server, send } = starting();
  server.healthy = false;

  expect((await send("GET", "/health")).status).toBe(503);
  expect((await send("OPTIONS", "/v2/keys/a")).status).toBe(200);
});

test("a transaction waits for a quorum unless it is stale", async () => {
  const { send, becomeReady, needs } = starting();
  const responses = ["/kv/txn?stale=true", "/kv/txn?stale=false", "/v2/keys/a?stale=true"].map((url) =>
    send("POST", url),
  );
  becomeReady();
  await Promise.all(responses);

  expect(needs).toEqual(["state", "log", "log"]);
});
