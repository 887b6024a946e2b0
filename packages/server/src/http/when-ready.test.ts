import { expect, test } from "vitest";
import type { HttpResponse } from "@kv/rafthttp/http";
import type { Need } from "../server-api.ts";
import { clientHandler } from "./client-handler.ts";
import { bodyOf, fakeRequest, headerOf, type FakeRequestOptions } from "./testing/fake-request.ts";
import { MemoryServer } from "./testing/memory-server.ts";
import { silentLogger } from "./testing/silent-logger.ts";

/** A member that has just started: its store fills only when `becomeReady` is called. */
function starting() {
  const server = new MemoryServer(() => 0n);
  const start = Promise.withResolvers<string | null>();
  const needs: Need[] = [];
  const readiness = {
    isReady: false,
    wait(need: Need): Promise<string | null> {
      needs.push(need);
      return start.promise;
    },
  };
  const handler = clientHandler(Object.assign(server, { readiness }), {
    now: () => 0n,
    logger: silentLogger,
  });
  const ask = async (method: string, url: string, options?: FakeRequestOptions): Promise<HttpResponse> =>
    handler(fakeRequest(method, url, options));
  const becomeReady = (): void => {
    readiness.isReady = true;
    start.resolve(null);
  };
  return { server, ask, becomeReady, refuse: start.resolve, needs };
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
])("%s %s is answered from what the log says", async (method, url, part) => {
  const { server, ask, becomeReady } = starting();
  server.clusterVersion = null;
  const answer = ask(method, url);

  server.store.set("/1/a", set("1"));
  server.store.set("/2/enabled", set("true"));
  server.store.create("/2/roles/guest", {
    ...set('{"role":"guest","permissions":{"kv":{"read":["/*"],"write":null}}}'),
    unique: false,
  });
  server.clusterVersion = "2.3.0";
  becomeReady();

  expect((await answer).status).toBe(200);
  expect(await bodyOf(await answer)).toContain(part);
});

test("a member that looks for this one at its client port hears so, also while this one waits for what that would send", async () => {
  const { ask } = starting();

  const answers = await Promise.all([ask("POST", "/raft"), ask("GET", "/raft/stream/msgapp/1")]);

  expect(answers.map(({ status }) => status)).toEqual([404, 404]);
  expect(await bodyOf(answers[0])).toMatch(
    /^this port is for clients: .*kvctl member update [0-9a-f]+ URL$/m,
  );
});

test("a write without credentials is not accepted because users are not known yet", async () => {
  const { server, ask, becomeReady } = starting();
  const answer = ask("PUT", "/v2/keys/a", { body: "value=1" });

  server.store.set("/2/enabled", set("true"));
  becomeReady();

  expect(await bodyOf(await answer)).toContain('"errorCode":110');
});

test("what needs the others is told apart from what this member has", async () => {
  const { ask, needs, becomeReady } = starting();

  const answers = [
    ask("GET", "/v2/keys/a?recursive=true"),
    ask("GET", "/v2/keys/a?quorum=true"),
    ask("GET", "/v2/keys/a?%71uorum=true"),
    ask("DELETE", "/v2/keys/a"),
    ask("POST", "/v2/members"),
  ];
  becomeReady();
  await Promise.all(answers);

  expect(needs).toEqual(["state", "log", "log", "log", "log"]);
});

test.each(["quorum=false&recursive=false&sorted=false", "quorum=False", "quorum=0", "cache=%2F", "%zz"])(
  "a read with %s needs no others",
  async (query) => {
    const { ask, needs, becomeReady } = starting();

    const answer = ask("GET", `/v2/keys/a?${query}`);
    becomeReady();
    await answer;

    expect(needs).toEqual(["state"]);
  },
);

test("who waited for nothing is told why, in the form of the resource", async () => {
  const { ask, refuse } = starting();
  refuse("no leader yet");

  const [key, members] = await Promise.all([ask("GET", "/v2/keys/a"), ask("GET", "/v2/members")]);

  expect(key.status).toBe(500);
  expect(await bodyOf(key)).toBe(
    '{"errorCode":300,"message":"Raft Internal Error","cause":"no leader yet","index":0}\n',
  );
  expect(members.status).toBe(503);
  expect(await bodyOf(members)).toBe('{"message":"no leader yet"}');
  expect(headerOf(members, "X-Etcd-Cluster-Id")).toBe("cdf818194e3a8c32");
});

test("health and what says nothing of the store do not wait", async () => {
  const { server, ask } = starting();
  server.isWell = false;

  expect((await ask("GET", "/health")).status).toBe(503);
  expect((await ask("OPTIONS", "/v2/keys/a")).status).toBe(200);
});
