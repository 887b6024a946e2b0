// What a comparison with Consul cannot show: indexes, blocking, permissions and outages.

import { setImmediate } from "node:timers/promises";
import type { HttpResponse } from "@kv/rafthttp/http";
import { compareText } from "@kv/shared/byte-strings";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { Fixture } from "../../../test/support/http/local-reads.ts";
import { set, TestApi } from "../../../test/support/http/api.ts";
import { bodyOf, fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";

const indexOf = (response: HttpResponse): number => Number(headerOf(response, "X-Consul-Index"));

async function keysOf(response: HttpResponse | Promise<HttpResponse>): Promise<unknown> {
  return JSON.parse((await bodyOf(await response)) || "[]");
}

/** Sends a blocking query and waits until it is parked or has returned. */
async function block(fixture: Fixture, url: string): Promise<{ response: Promise<HttpResponse> }> {
  const timers = vi.spyOn(fixture.clock, "after");
  const response = fixture.get(`/v1/kv/${url}&wait=7s`);
  const state = { isDone: false };
  void response.finally(() => (state.isDone = true));
  while (!state.isDone && !timers.mock.calls.some(([delayMs]) => delayMs === 7_000)) await setImmediate();
  timers.mockRestore();
  return { response };
}

/** Returns the index of a blocking query, which times out if it is parked. */
async function poll(fixture: Fixture, url: string): Promise<number> {
  const { response } = await block(fixture, url);
  fixture.clock.advance(7_000);
  return indexOf(await response);
}

test("echoes the client's index if, and only if, no write has changed a selected key", async () => {
  const keys = fc.constantFrom("a", "a/b", "a/b/c", "a/bc", "a/_h", "a/_h/x", "ab", "ab/c", "z");
  const writes = fc.array(fc.tuple(fc.constantFrom("set", "mkdir", "delete", "refresh"), keys), {
    maxLength: 4,
  });
  const queries = fc
    .tuple(keys, fc.constantFrom("?", "?recurse", "/?recurse"))
    .map((parts) => parts.join(""));
  const property = fc.property(writes, queries, writes, fc.boolean(), async (first, url, later, isParked) => {
    const fixture = new Fixture(["/start"]);
    const { store } = fixture.server;
    const read = async (): Promise<string> => bodyOf(await fixture.get(`/v1/kv/${url}`));
    /** Returns whether the selected keys have changed, or null if a directory was removed without changing them. */
    const apply = async (list: typeof first): Promise<boolean | null> => {
      let isChanged: boolean | null = false;
      for (const [op, key] of list) {
        const [before, path] = [await read(), `/1/${key}`];
        const isDirectory = Boolean(store.peekNode(path)?.children);
        const method = op === "delete" ? "DELETE" : "PUT";
        const query = {
          set: "value=v",
          mkdir: "dir=true",
          delete: "recursive=true",
          refresh: "refresh=true&ttl=99",
        }[op];
        await fixture.handler(fakeRequest(method, `/v2/keys/${key}?${query}`));
        if (op !== "refresh" && before !== (await read())) isChanged = true;
        else if (op === "delete" && isDirectory) isChanged ||= null;
      }
      return isChanged;
    };
    await apply(first);
    const since = indexOf(await fixture.get(`/v1/kv/${url}`));
    const parked = isParked ? await block(fixture, `${url}&index=${since}`) : null;
    const isChanged = await apply(later);
    const { response } = parked ?? (await block(fixture, `${url}&index=${since}`));
    if (isChanged !== true) fixture.clock.advance(7_000);
    const index = indexOf(await response);
    expect([isChanged ?? index > since, index >= since]).toEqual([index > since, true]);
  });
  await fc.assert(property, { numRuns: sampled(150) });
});

test("advances the index when the newest key is deleted, and sends the headers with 404 too", async () => {
  const fixture = new Fixture();
  const empty = await fixture.get("/v1/kv/a?recurse=");
  expect([empty.status, Object.fromEntries(empty.headers)]).toMatchObject([
    404,
    { "X-Consul-Index": "1", "X-Consul-KnownLeader": "true", "X-Consul-LastContact": "0" },
  ]);
  for (const key of ["/1/a/1", "/1/a/2"]) fixture.set(key);
  const { response } = await block(fixture, "a?keys&index=2");
  fixture.server.store.delete("/1/a/2", { dir: false, recursive: false });
  expect([indexOf(await response), await keysOf(response)]).toEqual([3, ["a/1"]]);
});

test("scans the history once, and keeps echoing after the history has passed the index", async () => {
  const fixture = new Fixture(["/a/1", "/other"]);
  const scans = vi.spyOn(fixture.server.store.changes, "from");
  for (let round = 0; round < 3; round++) {
    expect(await poll(fixture, "a?recurse&index=1")).toBe(1);
    for (let i = 0; i < 600; i++) fixture.set("/1/other");
  }
  expect(scans).toHaveBeenCalledTimes(1);
  fixture.clock.advance(61_000);
  expect(fixture.server.store.stats().watchers).toBe(0);
  for (const since of [1, 1_000_000]) {
    const response = await fixture.get(`/v1/kv/a?recurse&index=${since}`); // a gap, and an index from before a recovery
    expect(indexOf(response)).toBe(fixture.server.store.index);
  }
});

test("finds a change at any position of a long history", async () => {
  const fixture = new Fixture();
  fixture.server.store.changes.limit(1e8);
  for (let i = 1; i <= 5_000; i++) fixture.set(i === 100 ? "/1/a" : "/1/other");
  expect([await poll(fixture, "a?index=100"), await poll(fixture, "a?index=99")]).toEqual([100, 5_000]);
  expect(await poll(fixture, "a?index=100")).toBe(100);
});

test("stops scanning the history when the client disconnects, and resumes for the next client", async () => {
  const fixture = new Fixture();
  const { changes } = fixture.server.store;
  changes.limit(1e8);
  for (let i = 1; i <= 20_000; i++) fixture.set(i === 100 ? "/1/a" : "/1/other");
  const connection = new AbortController();
  const from = changes.from.bind(changes);
  const scans = vi.spyOn(changes, "from").mockImplementation((index) => {
    connection.abort();
    return from(index);
  });
  await fixture.handler({ ...fakeRequest("GET", "/v1/kv/a?raw&index=100"), signal: connection.signal });
  expect(scans).toHaveBeenCalledTimes(1);
  expect([await poll(fixture, "a?index=100"), await poll(fixture, "a?index=99")]).toEqual([100, 20_000]);
});

test("streams a large listing in Consul's order at one index, and finds no key in a large directory", async () => {
  const keys = Array.from({ length: 6_000 }, (_, i) => `d/${i >> 1}${i % 2 === 0 ? "/x" : "-x"}`);
  const fixture = new Fixture(keys.map((key) => `/${key}`));
  expect((await fixture.get("/v1/kv/d/none?keys")).status).toBe(404);
  const response = await fixture.get("/v1/kv/d?keys");
  fixture.server.store.delete("/1/d", { dir: true, recursive: true });
  expect(await keysOf(response)).toEqual(keys.toSorted(compareText));
  expect([indexOf(response), fixture.metrics.streams.listings]).toEqual([6_000, 0]);
});

test("spreads the responses to one write over event-loop iterations", async () => {
  const fixture = new Fixture(["/a/1"]);
  const responses = [];
  for (let i = 0; i < 10; i++) responses.push((await block(fixture, "a?recurse&index=1")).response);
  let [nowMs, doneCount] = [performance.now() + 10, 0];
  using _ = vi.spyOn(performance, "now").mockImplementation(() => nowMs++);
  for (const response of responses) void response.then(() => doneCount++);
  fixture.set("/1/a/2");
  await Promise.race(responses);
  await setImmediate();
  expect(doneCount).toBeLessThan(responses.length);
  await Promise.all(responses);
});

test("lists a hidden key only if the request names it", async () => {
  const fixture = new Fixture(["/a/_h/1", "/a/2"]);
  expect(await keysOf(fixture.get("/v1/kv/a?keys"))).toEqual(["a/2"]);
  expect(await keysOf(fixture.get("/v1/kv/a/_h?keys"))).toEqual(["a/_h/1"]);
});

test("omits unreadable siblings of a prefix, and checks permissions again after waiting", async () => {
  const fixture = new Fixture(["/traefik/a", "/traefik2/b", "/traefik3/c"]);
  fixture.allowGuests(["/traefik/*", "/traefik3/*"]);
  expect(await keysOf(fixture.get("/v1/kv/traefik?keys"))).toEqual(["traefik/a", "traefik3/c"]);
  expect((await fixture.get("/v1/kv/traefik2?keys")).status).toBe(403);
  const since = fixture.server.store.index;
  fixture.set("/1/traefik2/b");
  expect(await poll(fixture, `traefik?keys&index=${since}`)).toBe(since);

  const narrowed = await block(fixture, `traefik?keys&index=${since}`);
  fixture.allowGuests(["/traefik/*"]);
  fixture.set("/1/traefik3/d");
  expect(await keysOf(narrowed.response)).toEqual(["traefik/a"]);
  const revoked = await block(fixture, `traefik?keys&index=${fixture.server.store.index}`);
  fixture.allowGuests([]);
  fixture.set("/1/traefik/e");
  expect((await revoked.response).status).toBe(403);
});

test("accepts basic authentication and a token, and never shows half a transaction", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const get = async (headers: Record<string, string>, query = ""): Promise<HttpResponse> =>
    api.handler(fakeRequest("GET", `/v1/kv/alice?keys${query}`, { headers }));
  for (const token of ["", "alice:wrong", "no-colon"])
    expect((await get({ "x-consul-token": token })).status).toBe(403);
  const empty = await get({ authorization: `Basic ${btoa("alice:secret")}` });
  expect(empty.status).toBe(404);
  expect((await get({ authorization: "Bearer alice:secret" }, "&token=")).status).toBe(404);
  expect((await get({ "x-consul-token": "alice:wrong" }, "&token=alice%3Asecret")).status).toBe(404);
  for (const token of ["alice:hunter2", "hunter2"]) {
    expect((await get({ authorization: `Bearer ${token}` })).status).toBe(403);
    expect((await get({}, `&token=${token}`)).status).toBe(403);
  }
  expect(api.lines.join()).not.toMatch(/hunter2|secret/);
  const parked = get({ "x-consul-token": "alice:secret" }, `&index=${indexOf(empty)}`);
  while (api.server.storeStats().watchers === 0) await setImmediate();
  await api.txn({ writes: [set("/alice/1"), set("/alice/2")] }, "alice");
  expect(await keysOf(parked)).toEqual(["alice/1", "alice/2"]);
  await api.advance(60_000); // closes the idle watcher
});

test("returns 503 without a leader and at shutdown, and reports the age of a stale read", async () => {
  const fixture = new Fixture(["/a"]);
  const [parked, stale] = [await block(fixture, "a?index=1"), await block(fixture, "a?index=1&stale")];
  fixture.outage = "no-leader";
  fixture.clock.advance(1_000);
  expect([(await parked.response).status, (await fixture.get("/v1/kv/missing")).status]).toEqual([503, 503]);
  expect((await fixture.get("/v1/kv/a?stale&index=2")).status).toBe(503);
  const response = await fixture.get("/v1/kv/a?stale");
  expect([response.status, headerOf(response, "X-Consul-KnownLeader")]).toEqual([200, "false"]);
  expect(Number(headerOf(response, "X-Consul-LastContact"))).toBeGreaterThanOrEqual(999);
  fixture.shutdown.abort();
  expect(await bodyOf(await stale.response)).toBe("the member is stopping\n");
});

test("returns 503 while the member is catching up, even for a stale read", async () => {
  const { server } = new Fixture();
  for (const reason of [null, "starting"]) {
    const readiness = { isReady: false, wait: async () => reason };
    const handler = checkedHandler(Object.assign(server, { readiness }), { consulApi: true });
    expect((await handler(fakeRequest("GET", "/v1/kv/a?stale"))).status).toBe(503);
  }
});

test.for([
  ["PUT /v1/kv/a", 405, "read-only"],
  ["DELETE /v1/kv/a", 405, "read-only"],
  ["PUT /v1/session/create", 501, "only GET /v1/kv"],
  ["GET /v1/catalog/services", 501, "only GET /v1/kv"],
  ["GET /v1/kv/a?dc=other", 400, "datacenter"],
  ["GET /v1/kv/a?other=a", 400, "unknown parameter other"],
] as const)("rejects %s with %i", async ([line, status, text]) => {
  const [method = "", url = ""] = line.split(" ");
  const response = await new Fixture().handler(fakeRequest(method, url));
  expect([response.status, await bodyOf(response)]).toEqual([status, expect.stringContaining(text)]);
});

test("does not report missing keys if the API is disabled", async () => {
  const response = await checkedHandler(new Fixture().server)(fakeRequest("GET", "/v1/kv/a"));
  expect([response.status, await bodyOf(response)]).toEqual([501, expect.stringContaining("--consul-api")]);
});
