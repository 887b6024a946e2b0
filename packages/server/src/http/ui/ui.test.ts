// Tests the console's static files and private API.

import { gzipSync } from "node:zlib";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import * as fc from "fast-check";
import { beforeEach, expect, test, vi } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";

const PAGE = "<!doctype html>";
const files = new Map([
  ["index.html", gzipSync(PAGE)],
  ["main.js", gzipSync("1")],
]);
const load = vi.fn(async () => ({ build: "b1", files }));

const now = (): bigint => 1_800_000_000n * 1_000_000_000n;

let server: MemoryServer;
let handler: HttpHandler;

beforeEach(() => {
  load.mockClear();
  server = new MemoryServer(now);
  handler = checkedHandler(server, {
    now,
    logger: silentLogger,
    console: { isReadOnly: false, load },
  });
});

const get = async (url: string, headers: Readonly<Record<string, string>> = {}): Promise<HttpResponse> =>
  handler(fakeRequest("GET", url, { headers }));
const json = async (url: string, headers?: Readonly<Record<string, string>>): Promise<unknown> =>
  JSON.parse(await bodyOf(await get(url, headers)));
const put = async (url: string, body: string): Promise<void> => {
  const { status } = await handler(fakeRequest("PUT", url, { body }));
  expect(status).toBeLessThan(300);
};
const send = async (url: string, body: object): Promise<void> => put(url, JSON.stringify(body));
const as = (name: string, password = "pw"): Record<string, string> => ({
  authorization: `Basic ${btoa(`${name}:${password}`)}`,
});

test("serves the page gzipped, with an ETag and a strict CSP", async () => {
  const packed = await get("/ui/", { "accept-encoding": "br, gzip;q=0.5" });

  expect(packed).toMatchObject({ status: 200, body: files.get("index.html") });
  expect(headerOf(packed, "Content-Encoding")).toBe("gzip");
  expect(headerOf(packed, "Content-Type")).toBe("text/html; charset=utf-8");
  expect(headerOf(packed, "Content-Security-Policy")).toMatch(/^default-src 'none';/);

  const again = await get("/ui/", { "if-none-match": 'W/"b0", W/"b1"' });
  expect(again).toMatchObject({ status: 304, body: null });
  expect(load).toHaveBeenCalledOnce();
});

test.each([undefined, "br", "gzip;q=0", "gzip; q=0.0, br"])(
  "serves the page uncompressed for Accept-Encoding %s",
  async (accepted) => {
    const response = await get("/ui/", accepted === undefined ? {} : { "accept-encoding": accepted });

    expect(await bodyOf(response)).toBe(PAGE);
    expect(headerOf(response, "Content-Encoding")).toBeUndefined();
  },
);

test("rejects unknown paths and methods", async () => {
  expect((await get("/ui")).status).toBe(301);
  expect((await get("/ui/nothing.js")).status).toBe(404);
  expect((await get("/ui/api/nothing")).status).toBe(404);
  expect((await get("/uii")).status).toBe(404);
  expect((await handler(fakeRequest("POST", "/ui/"))).status).toBe(405);
  expect((await handler(fakeRequest("PUT", "/ui/api/names/a"))).status).toBe(405);
});

test("returns 404 if the console is disabled", async () => {
  handler = checkedHandler(server, { now: () => 0n, logger: silentLogger });

  for (const url of ["/ui", "/ui/", "/ui/api/me"]) expect((await get(url)).status).toBe(404);
});

test("retries loading the files after a failure", async () => {
  load.mockRejectedValueOnce(new Error("EMFILE"));

  expect((await get("/ui/")).status).toBe(500);
  expect((await get("/ui/")).status).toBe(200);
});

test("API responses carry the build ID and are not cacheable", async () => {
  const response = await get("/ui/api/names/");

  expect(headerOf(response, "X-Kv-Console")).toBe("b1");
  expect(headerOf(response, "Cache-Control")).toBe("no-store");
});

test("lists names with arbitrary bytes, and none for a file", async () => {
  await put("/v2/keys/d/%FF%C3%BC", "value=1");
  await put("/v2/keys/d/sub/x", "value=1");
  await put("/v2/keys/d/_hidden", "value=1");

  expect(await json("/ui/api/names/d/")).toEqual({
    index: 3,
    names: ["\udcffü", "sub/"],
    beginnings: ["1", null],
  });
  expect(await json("/ui/api/names/d/sub/x")).toEqual({ index: 3, names: null });
  expect((await get("/ui/api/names/nothing")).status).toBe(404);
});

test("lists, counts and searches a large directory", async () => {
  for (let i = 0; i < 5_000; i++)
    server.store.set(`/1/d/${i % 50}/${i}`, { dir: false, value: "v", expiration: null, refresh: false });
  await put("/v2/keys/e/f/g", "value=1");

  expect(await json("/ui/api/count/d")).toEqual({
    index: 5_001,
    keys: 5_000,
    directories: 50,
    hasLocks: false,
    groups: [{ keys: 5_000, expires: false, isOwned: false, isQueueItem: false }],
  });
  expect(await json("/ui/api/count/e")).toMatchObject({
    index: 5_001,
    keys: 1,
    directories: 1,
    hasLocks: false,
  });
  expect(await json("/ui/api/names/d/7")).toMatchObject({ names: expect.objectContaining({ length: 100 }) });
  for (let i = 0; i < 201; i++) await put(`/v2/keys/g/${i}`, "value=1");
  expect(await json("/ui/api/names/g")).toMatchObject({ beginnings: null });
  expect(await json("/ui/api/find/d?text=4999")).toEqual({
    hits: [{ key: "/d/49/4999", dir: false, around: null }],
    hasMore: false,
  });
  expect(await json("/ui/api/find/?text=9")).toMatchObject({
    hits: expect.objectContaining({ length: 100 }),
    hasMore: true,
  });
});

test("counts the keys of a directory with a TTL as expiring", async () => {
  await put("/v2/keys/d/a", "dir=true&ttl=60");
  for (const key of ["a/b/c", "a/d", "ab"]) await put(`/v2/keys/d/${key}`, "value=1");

  expect(await json("/ui/api/count/d")).toMatchObject({
    groups: [
      { keys: 2, expires: true },
      { keys: 1, expires: false },
    ],
  });
  expect(await json("/ui/api/count/d/a/b")).toMatchObject({ groups: [{ keys: 1, expires: true }] });
});

test("counts a key as expiring exactly if any directory above it has a TTL", async () => {
  const directories = ["/a", "/a/b", "/a/b/c", "/a/bc", "/ab"];
  let run = 0;
  await fc.assert(
    fc.property(fc.subarray(directories), async (expiring) => {
      const top = `/${run++}`;
      // Each directory has a key before its subdirectories and one after them, by name and by age.
      for (const key of directories) {
        await put(`/v2/keys${top}${key}`, expiring.includes(key) ? "dir=true&ttl=60" : "dir=true");
        await put(`/v2/keys${top}${key}/0`, "value=1");
      }
      for (const key of directories) await put(`/v2/keys${top}${key}/z`, "value=1");
      const covered = directories.filter((key) =>
        expiring.some((above) => `${key}/`.startsWith(`${above}/`)),
      );

      const { groups }: { groups: { expires: boolean; keys: number }[] } = JSON.parse(
        await bodyOf(await get(`/ui/api/count${top}`)),
      );
      expect(groups.find(({ expires }) => expires)?.keys ?? 0).toBe(2 * covered.length);
    }),
  );
});

test("reports that a directory has expired", async () => {
  await put("/v2/keys/a", "dir=true&ttl=60");
  server.store.deleteExpired(now() + 60_000_000_000n);

  expect(await json("/ui/api/expiry/a/key?since=1")).toEqual({ directory: null, wasRemoved: true });
});

test("finds the directory that expires first", async () => {
  for (const [key, ttl] of Object.entries({ a: 90, "a/b": 60, "a/b/c": 70 }))
    await put(`/v2/keys/${key}`, `dir=true&ttl=${ttl}`);
  await put("/v2/keys/a/b/c/key", "value=1&ttl=5");

  expect(await json("/ui/api/expiry/a/b/c/key")).toMatchObject({
    directory: { key: "/a/b", leftMs: 60_000 },
  });
  expect(await json("/ui/api/expiry/a/")).toMatchObject({ directory: { key: "/a", leftMs: 90_000 } });
  for (const key of ["/", "/ab"])
    expect(await json(`/ui/api/expiry${key}`)).toMatchObject({ directory: null });
});

test.each(["/a/b", "/a"])("reports that deleting %s has removed a directory with a TTL", async (deleted) => {
  await put("/v2/keys/a/b", "dir=true&ttl=60");
  for (let i = 0; i < 20; i++) await put("/v2/keys/a/bc/key", "value=1");
  await handler(fakeRequest("DELETE", `/v2/keys${deleted}?recursive=true`));
  await put("/v2/keys/other", "value=1");

  expect(await json("/ui/api/expiry/a/b/key?since=1")).toEqual({ directory: null, wasRemoved: true });
  for (const query of ["/a/b/key?since=22", "/a/b/key", "/a/bc/key?since=1"])
    expect(await json(`/ui/api/expiry${query}`)).toMatchObject({ wasRemoved: false });
});

test.each([
  ["/v3/_x", "/v3/~_x"],
  ["app/_cfg/token", "/~relative/app/~_cfg/token"],
  ["/a//b", "/a/~/b"],
])("finds the v3 key %s", async (text, key) => {
  await put(`/v2/keys${key}`, "value=1");

  expect(await json(`/ui/api/find/?text=${text}`)).toMatchObject({ hits: [{ key }] });
});

test("searches names and values with smart case", async () => {
  await put("/v2/keys/a/Timeout", "value=1");
  await put("/v2/keys/b", "value=the+timeout+(ms)");
  await put("/v2/keys/timeouts/x", "value=1");

  const inValue = { key: "/b", dir: false, around: ["the ", "timeout", " (ms)"] };
  expect(await json("/ui/api/find/?text=timeout")).toEqual({
    hits: [
      { key: "/a/Timeout", dir: false, around: null },
      inValue,
      { key: "/timeouts", dir: true, around: null },
    ],
    hasMore: false,
  });
  expect(await json("/ui/api/find/?text=Timeout")).toMatchObject({ hits: [{ key: "/a/Timeout" }] });
  expect(await json("/ui/api/find/?text=(ms)")).toMatchObject({ hits: [{ key: "/b" }] });
  expect(await json("/ui/api/find/a/?text=t")).toMatchObject({ hits: [{ key: "/a/Timeout" }] });
  expect((await get("/ui/api/find/?text=")).status).toBe(400);
});

test.each([
  ["/", "fig/web/col", ["/config/web/color"]],
  ["/", "/config/w", ["/config/web"]],
  ["/", "web/", ["/config/web/color", "/config/web/size"]],
  ["/", "1/config", []],
  ["/config/web/", "config", ["/config/web"]],
])("a search in %s finds the part %s of a path", async (directory, text, keys) => {
  for (const name of ["color", "size"]) await put(`/v2/keys/config/web/${name}`, "value=1");

  expect(await json(`/ui/api/find${directory}?text=${text}`)).toMatchObject({
    hits: keys.map((key) => ({ key })),
  });
});

const UUID = "0b0e3f8c-5d3a-4f6e-9c1b-7a2d4e6f8a90";
const inOrder = (index: number): string => String(index).padStart(20, "0");

test("pages and filters the instances of several directories", async () => {
  for (const name of ["c", "a", "b"]) await put(`/v2/keys/s/web/${name}`, `value=${name}.example:80&ttl=30`);
  await put(`/v2/keys/s/web/leader/${inOrder(1)}`, `value=${UUID}/a&ttl=30`);
  await put("/v2/keys/t/db", "value=db:5432");

  expect(await json("/ui/api/instances?key=/s&key=/missing&key=/t&start=2&limit=2")).toMatchObject({
    total: 4,
    instances: [
      { key: "/s/web/c", value: "c.example:80", remaining: 30 },
      { key: "/t/db", remaining: null },
    ],
    services: [
      ["/s/web", 3],
      ["/t", 1],
    ],
  });
  expect(await json("/ui/api/instances?key=/&text=b.ex")).toMatchObject({ instances: [{ key: "/s/web/b" }] });
});

test("lists v3 contenders by create revision, without the lock's own value", async () => {
  await using member = await startedServer(3);
  handler = checkedHandler(member, { logger: silentLogger, console: { isReadOnly: false, load } });
  const v3 = async (path: string, body: object) =>
    bodyOf(await handler(fakeRequest("POST", `/v3/${path}`, { body: JSON.stringify(body) })));
  await v3("kv/put", { key: btoa("/job") });
  for (const lease of [-31, 0x999, 1]) {
    await v3("lease/grant", { ID: lease, TTL: 600 });
    await v3("kv/put", { key: btoa(`/job/${lease.toString(16)}`), lease });
  }
  await v3("kv/put", { key: btoa("/job/-1f"), value: btoa("proclaimed"), lease: -31 });
  await v3("kv/put", { key: btoa("/web/2"), lease: 1 });

  expect(await json("/ui/api/locks?key=/")).toMatchObject({
    locks: [{ keyCount: 3, keys: [{ key: "/job/-1f" }, { key: "/job/999" }, { key: "/job/1" }] }],
  });
  expect(await json("/ui/api/instances?key=/job")).toMatchObject({
    instances: [{ key: "/job/-1f" }, { key: "/job/~value" }],
  });
});

test("lists each lock once, with its keys in the order in which clients acquire it", async () => {
  await put(`/v2/keys/q/items/${inOrder(1)}`, `value=${UUID}/upload.png`);
  for (let name = 2; name <= 300; name++)
    await put(`/v2/keys/job/${inOrder(name)}`, `value=${UUID}/w&ttl=30`);
  await put(`/v2/keys/job/${inOrder(9_000)}`, `value=${UUID}/imported&ttl=30`);
  await put(`/v2/keys/job/${inOrder(2)}-nested/note`, "value=not+a+lock");
  await put(`/v2/keys/job/${inOrder(2)}-nested/${inOrder(303)}`, `value=${UUID}/blocked&ttl=30`);

  const first = [9_000, ...Array.from({ length: 50 }, (_, at) => at + 2)];
  expect(await json("/ui/api/locks?key=/")).toMatchObject({
    total: 2,
    locks: [
      { key: "/job", keyCount: 300, keys: first.map((name) => ({ key: `/job/${inOrder(name)}` })) },
      {
        keys: [
          { key: `/job/${inOrder(2)}-nested/note` },
          { key: `/job/${inOrder(2)}-nested/${inOrder(303)}` },
        ],
      },
    ],
  });
  expect(await json("/ui/api/count/job")).toMatchObject({ hasLocks: true });
});

test("does not repeat a long directory name for a page of its children", async () => {
  for (let i = 0; i < 20; i++) {
    const value = i % 2 === 0 ? "host:80" : `${UUID}/host`;
    server.store.set(`/1/${"d".repeat(200_000)}/${inOrder(i)}`, {
      dir: false,
      value,
      expiration: 2n * now(),
      refresh: false,
    });
  }

  for (const what of ["instances", "locks"])
    expect(await json(`/ui/api/${what}?key=/`)).toMatchObject({ [what]: [], tooLongCount: 10 });
  expect(await json("/ui/api/find/?text=host")).toMatchObject({ hits: [{ dir: false }], hasMore: true });
});

test("redirects only browsers from / to the console", async () => {
  const response = await get("/", { accept: "text/html,application/xhtml+xml,*/*;q=0.8" });

  expect([response.status, headerOf(response, "Location")]).toEqual([302, "ui/"]);
  expect((await get("/", { accept: "*/*" })).status).toBe(404);
  expect((await get("/")).status).toBe(404);
});

test("enforces the same permissions as /v2", async () => {
  await put("/v2/keys/config/a", "value=1");
  await put("/v2/keys/secret/a", "value=1");
  await send("/v2/auth/users/root", { user: "root", password: "pw" });
  await send("/v2/auth/roles/reader", {
    role: "reader",
    permissions: { kv: { read: ["/config/*"], write: [] } },
  });
  await send("/v2/auth/users/bob", { user: "bob", password: "pw", roles: ["reader"] });
  expect(await json("/ui/api/me")).toMatchObject({ kind: "open", isRoot: true, read: ["/*"] });
  await send("/v2/auth/enable", {});

  expect(await json("/ui/api/me", as("bob"))).toMatchObject({
    kind: "user",
    name: "bob",
    isRoot: false,
    read: ["/config/*"],
  });
  expect(await json("/ui/api/me", as("root"))).toMatchObject({ kind: "user", isRoot: true, write: ["/*"] });
  expect(await json("/ui/api/me", as("bob", "wrong"))).toMatchObject({ kind: "refused", read: [] });
  expect(await json("/ui/api/me")).toMatchObject({ kind: "guest", isRoot: false, read: ["/*"] });
  for (const what of ["names", "count", "find", "expiry"]) {
    const query = what === "find" ? "?text=a" : "";
    expect((await get(`/ui/api/${what}/secret/a${query}`, as("bob"))).status).toBe(401);
    expect((await get(`/ui/api/${what}/config/a${query}`, as("bob"))).status).toBe(200);
  }
  for (const what of ["instances", "locks"]) {
    expect((await get(`/ui/api/${what}?key=/config`, as("bob"))).status).toBe(200);
    for (const key of ["/secret", "/", "/missing"])
      expect((await get(`/ui/api/${what}?key=/config&key=${key}`, as("bob"))).status).toBe(401);
    expect((await get(`/ui/api/${what}?key=/config/../secret`, as("bob"))).status).toBe(400);
  }
  expect((await get("/ui/api/leases", as("bob"))).status).toBe(401);
});

test("an aborted walk returns an error instead of a partial result", async () => {
  for (let i = 0; i < 50_000; i++)
    server.store.set(`/1/d/${i}`, { dir: false, value: "v", expiration: null, refresh: false });
  const client = new AbortController();
  const request: HttpRequest = fakeRequest("GET", "/ui/api/count/", { signal: client.signal });
  const reply = handler(request);
  client.abort();

  expect((await reply).status).toBe(500);
});

test("a member without peers reports itself", async () => {
  expect(await json("/ui/api/cluster")).toMatchObject({
    clusterId: server.clusterId,
    leader: server.id,
    members: [{ name: "memory", isReachable: true, status: { role: "leader", followers: {} } }],
  });
});
