import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { newRequest } from "../../entries/v2/request.ts";
import { withAuditLog } from "../call/audit-log.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { withCors } from "../middleware/cors.ts";
import { listenKv } from "../../../../http/src/engine/kv/kv.ts";
import { fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { silentLogger as logger } from "../../../../http/test/support/silent-logger.ts";
import { Fixture } from "../../../test/support/http/local-reads.ts";
import { TestApi } from "../../../test/support/http/api.ts";

type Headers = Record<string, string>;

let api: TestApi;
let listener: Awaited<ReturnType<typeof listenKv>>;

beforeEach(async () => {
  api = await TestApi.start();
  listener = await listenKv(withCors(api.handler, ["*"]), { host: "127.0.0.1", port: 0, tls: null, logger });
});
afterEach(() => listener.close(0).then(() => api.server.close()));

function send(
  line: string,
  body: string | Uint8Array<ArrayBuffer> | null = null,
  headers: Headers = {},
): Promise<Response> {
  const [method = "", key] = line.split(" ");
  return fetch(`${listener.url}/kv/raw${key}`, { method, body, headers });
}

async function errorCodeOf(response: Promise<Response>): Promise<unknown> {
  return JSON.parse(await (await response).text()).errorCode;
}

test("stores the exact bytes, whatever their content type", async () => {
  const types = fc.constantFrom("application/json", "application/x-www-form-urlencoded", "text/html", "a;;");
  const texts = fc.string({ unit: fc.constantFrom("a", "é", "😀", "\0") }).map((text) => Buffer.from(text));
  const property = fc.property(fc.oneof(fc.uint8Array(), texts), types, async (bytes, type) => {
    await send("PUT /bytes", Buffer.from(bytes), { "content-type": type });
    expect(Buffer.from(await (await send("GET /bytes")).arrayBuffer())).toEqual(Buffer.from(bytes));
  });
  await fc.assert(property, {
    numRuns: sampled(25),
    examples: [[Buffer.from("\ufeffvalue=a&b+%zz\r\n"), "text/html"]],
  });
});

test.for(["61", "61f09f9880", "ff61f09f9880e282"])("stores a large value that repeats %s", async (hex) => {
  const bytes = Buffer.alloc(400_000, hex, "hex");
  await send("PUT /large", bytes);
  expect(bytes.equals(Buffer.from(await (await send("GET /large")).arrayBuffer()))).toBe(true);
  expect((await send("HEAD /large")).status).toBe(200);
});

test("never lets a browser render a value, and lets a page use its ETag", async () => {
  await send("PUT /page.html", "<script>", { "content-type": "text/html" });
  for (const path of ["/kv/raw/page.html", "/v1/kv/page.html?raw"]) {
    expect(Object.fromEntries((await fetch(listener.url + path)).headers)).toMatchObject({
      "content-type": "application/octet-stream",
      "x-content-type-options": "nosniff",
      "content-security-policy": "sandbox",
      "cache-control": "private, no-cache",
    });
  }
  const { headers } = await send("OPTIONS /page.html");
  expect(headers.get("access-control-allow-headers")).toContain("if-match");
  expect(headers.get("access-control-expose-headers")).toBe("ETag");
});

test.for([
  ["GET /missing", 100],
  ["DELETE /missing", 100],
  ["GET /dir", 102],
  ["PUT /dir", 102],
  ["DELETE /dir", 102],
  ["PUT /dir/file/below", 104],
  ["PUT ", 209],
  ["PUT /new/", 209],
  ["PUT /dir/..%2Fnew", 209],
  ["PUT /new?stale=true", 209],
  ["PUT /new?ttl=0", 209],
  ["PUT /new?ttl=2147483648", 209],
  ["PUT /new?ttl=1&lease=0123456789abcdef", 209],
  ["PUT /new?lease=0123456789abcdef", 601],
] as const)("rejects %s with error %i and writes nothing", async ([line, errorCode]) => {
  await send("PUT /dir/file", "v");
  const { etcdIndex } = api.server;
  expect(await errorCodeOf(send(line))).toBe(errorCode);
  expect(api.server.etcdIndex).toBe(etcdIndex);
});

test("rejects a body that is too long, partial or compressed, an unquoted ETag, and an empty update of a directory", async () => {
  await send("PUT /dir/file", "v");
  expect(await errorCodeOf(send("PUT /new", Buffer.alloc(10_485_761)))).toBe(602);
  expect(await errorCodeOf(send("PUT /new", "v", { "content-range": "bytes 1-1/2" }))).toBe(209);
  expect(await errorCodeOf(send("PUT /new", "v", { "content-encoding": "gzip" }))).toBe(209);
  expect((await send("PUT /plain", "v", { "content-encoding": "identity" })).status).toBe(201);
  for (const tag of ["", "12"])
    expect(await errorCodeOf(send("PUT /new", "v", { "if-match": tag }))).toBe(209);
  expect(await errorCodeOf(send("PUT /dir?ttl=1", "", { "if-match": "*" }))).toBe(102);
});

test("evaluates conditions as RFC 9110 does", async () => {
  const lease = await api.grant(600);
  const lines = ["GET /c", "HEAD /c", "PUT /c", `PUT /c?lease=${lease}`, "DELETE /c"];
  const tags = fc.subarray(["current", "weak", "old", "foreign", "zero"] as const, {
    minLength: 1,
    maxLength: 2,
  });
  const header = fc.oneof(fc.constant(null), fc.constant("*" as const), tags);
  const cases = [
    fc.constantFrom(...lines),
    fc.boolean(),
    fc.constantFrom("", "new"),
    header,
    header,
  ] as const;
  const property = fc.property(...cases, async (line, exists, value, match, noneMatch) => {
    const { event } = await api.server.do({ ...newRequest("PUT", "/1/c"), val: "old" });
    if (!exists) await api.server.do(newRequest("DELETE", "/1/c"));
    const [id, index] = [api.server.clusterId, event?.etcdIndex ?? 0];
    const current = `"${id}-${index}"`;
    const texts = {
      current,
      weak: `W/${current}`,
      old: `"${id}-1"`,
      foreign: `"1-${index}"`,
      zero: `"${id}-0"`,
    };
    const headers: Headers = {};
    for (const [name, names] of [
      ["if-match", match],
      ["if-none-match", noneMatch],
    ] as const)
      if (names !== null) headers[name] = names === "*" ? names : names.map((tag) => texts[tag]).join(", ");
    const [isPut, isDelete] = [line.startsWith("PUT"), line.startsWith("DELETE")];
    const response = await api.handler(
      fakeRequest(line.split(" ")[0]!, `/kv/raw${line.split(" ")[1]}`, {
        headers,
        ...(isPut && { body: value }),
      }),
    );

    const isMatch = match === null || (exists && (match === "*" || match.includes("current")));
    const isKnown =
      exists && (noneMatch === "*" || noneMatch?.some((tag) => tag === "current" || tag === "weak"));
    let status = isPut || isDelete ? 204 : 200;
    if (!exists) status = isPut ? 201 : 404;
    if (isKnown === true) status = isPut || isDelete ? 412 : 304;
    if (!isMatch && (exists || isPut || isDelete)) status = 412;
    expect(response.status).toBe(status);
    const stored = api.server.localState.store.peekNode("/1/c");
    const isWritten = status === 201 || status === 204;
    expect(stored?.value).toBe(isWritten ? (isPut ? value : undefined) : exists ? "old" : undefined);
    if (status < 400 && !isDelete)
      expect(headerOf(response, "ETag")).toBe(`"${id}-${stored?.modifiedIndex}"`);
  });
  await fc.assert(property, { numRuns: sampled(250) });
});

test("lets one of several writers with the same ETag win, and all with If-Match: *", async () => {
  const tag = (await send("PUT /race", "v")).headers.get("etag") ?? "";
  const statusesOf = async (match: string): Promise<number[]> => {
    const writes = [1, 2, 3].map(async () =>
      api.handler(fakeRequest("PUT", "/kv/raw/race", { headers: { "if-match": match }, body: "" })),
    );
    return (await Promise.all(writes)).map(({ status }) => status);
  };
  expect(await statusesOf(`"other", ${tag}, "${api.server.clusterId}-1"`)).toEqual([204, 412, 412]);
  expect(await statusesOf("*")).toEqual([204, 204, 204]);
});

test("works at feature level 0, except with a lease", async () => {
  await using old = await TestApi.start(0);
  expect((await old.send("PUT /kv/raw/a?ttl=2", '{"a":1}'))[0]).toBe(201);
  expect(await old.send("GET /kv/raw/a")).toEqual([200, { a: 1 }]);
  expect((await old.send("GET /v2/keys/a"))[1]).toMatchObject({ node: { value: '{"a":1}', ttl: 2 } });
  expect((await old.send("PUT /kv/raw/a?lease=0123456789abcdef"))[1]).toMatchObject({ errorCode: 600 });
  expect((await old.send("DELETE /kv/raw/a"))[0]).toBe(204);
});

test("attaches a key only to the caller's lease, and reads no body without the key's permission", async () => {
  await using secured = await TestApi.start();
  await secured.enableAuth();
  const [own, foreign] = [await secured.grant(60, "alice"), await secured.grant(60, "root")];
  expect((await secured.send(`PUT /kv/raw/alice/a?lease=${foreign}`, "1", "alice"))[0]).toBe(404);
  expect((await secured.send(`PUT /kv/raw/alice/a?lease=${own}`, "1", "alice"))[0]).toBe(201);
  expect(secured.server.leases.local.keysOf(own)).toEqual(["/1/alice/a"]);
  const request = fakeRequest("PUT", "/kv/raw/public/a", { headers: { "content-length": "100" } });
  const read = vi.spyOn(request, "latin1");
  expect((await secured.handler(request)).status).toBe(401);
  expect(read).not.toHaveBeenCalled();
});

test("reads after a barrier unless stale is set, and checks permissions before responding with 304", async () => {
  const fixture = new Fixture(["/a"]);
  const headers = { "if-none-match": headerOf(await fixture.get("/kv/raw/a"), "ETag") ?? "" };
  expect((await fixture.get("/kv/raw/a?stale=true", { headers })).status).toBe(304);
  expect(fixture.barriers).toBe(1);
  fixture.allowGuests(["/b"]);
  expect((await fixture.get("/kv/raw/a", { headers })).status).toBe(401);
});

test("offers no fast path by default", async () => {
  await using member = await TestApi.start();
  await member.server.do({ ...newRequest("PUT", "/1/a"), val: "1" });
  const handler = checkedHandler(member.server, { logger });

  for (const url of ["/kv/raw/a?stale=true", "/v2/keys/a"]) {
    const { status, again } = await handler(fakeRequest("GET", url));
    expect({ status, again }, url).toStrictEqual({ status: 200, again: undefined });
  }
});

test("serves repeated stale reads on the fast path exactly as the handler does, and never with auth", async () => {
  await using member = await TestApi.start();
  const handler = checkedHandler(member.server, { logger, getFastPath: true });
  const get = async (url: string, headers: Headers = {}) => handler(fakeRequest("GET", url, { headers }));
  for (const [key, val] of Object.entries({ a: "1", "d/b.c": "é", empty: "", binary: "\udcff" }))
    await member.server.do({ ...newRequest("PUT", `/1/${key}`), val });
  const { again } = await get("/kv/raw/a?stale=true");
  for (const key of ["a", "d/b.c", "empty"]) {
    const url = `/kv/raw/${key}?stale=true`;
    expect({ ...again?.(url), again: expect.any(Function) }).toEqual(await get(url));
  }
  for (const key of ["binary", "d", "missing", "d/../a", "../2/enabled", "a/"])
    expect(again?.(`/kv/raw/${key}?stale=true`), key).toBeNull();
  expect(again?.("/kv/raw/a")).toBeNull();
  expect(await get("/kv/raw/a?stale=true", { "if-none-match": '"other"' })).not.toHaveProperty("again");
  await member.enableAuth();
  expect(again?.("/kv/raw/a?stale=true")).toBeNull();
});

test("audits writes and denials with their keys", async () => {
  await using member = await TestApi.start();
  const records: unknown[] = [];
  const handler = withAuditLog(member.handler, {
    write: (line) => records.push(JSON.parse(line)),
    prefixes: ["/alice/"],
  });
  const request = async (line: string, token?: string): Promise<void> => {
    const [method = "", url = ""] = line.split(" ");
    const headers =
      token === undefined
        ? {}
        : url.startsWith("/v1")
          ? { "x-consul-token": token }
          : { authorization: `Basic ${btoa(token)}` };
    await handler(fakeRequest(method, url, { headers }));
  };
  for (const line of ["PUT /kv/raw/other", "PUT /kv/raw//alice/a", "GET /kv/raw/alice/a"])
    await request(line);
  const index = member.server.etcdIndex;
  await member.enableAuth();
  await request("DELETE /kv/raw/alice/a", "alice:secret");
  await request("PUT /kv/raw/alice/a", "alice:wrong");
  for (const url of ["/kv/raw/b", "/kv/targets/b", "/v1/kv/b?keys"])
    await request(`GET ${url}`, "alice:secret");
  expect(records).toMatchObject([
    { user: null, keys: ["/alice/a"], deletes: [], outcome: "ok", index },
    {
      user: "alice",
      keys: ["/alice/a"],
      deletes: ["/alice/a"],
      outcome: "ok",
      index: member.server.etcdIndex,
    },
    { user: null, keys: ["/alice/a"], outcome: "denied" },
    ...[401, 401, 403].map((status) => ({ user: "alice", keys: ["/b"], outcome: "denied", status })),
  ]);
});
