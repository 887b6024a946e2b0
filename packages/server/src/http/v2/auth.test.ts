import { beforeEach, describe, expect, test, vi } from "vitest";
import { HttpBodyError, ListenerClosingError, type HttpHandler, type HttpResponse } from "@kv/rafthttp/http";
import { EtcdError } from "@kv/store";
import { useCheapBcrypt } from "../../../test/support/cheap-bcrypt.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { fakeProcess } from "../../../test/support/http/fake-process.ts";
import { bodyOf, fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

const DENIED = '{"message":"Insufficient credentials"}';
const KEY_DENIED =
  '{"errorCode":110,"message":"The request requires user authentication","cause":"Insufficient credentials","index":0}\n';

let server: MemoryServer;
let handler: HttpHandler;
let cheapBcrypt: Disposable;

beforeEach(() => {
  server = new MemoryServer(() => 0n);
  handler = checkedHandler(server, { now: () => 0n, logger: silentLogger, process: fakeProcess([]) });
  cheapBcrypt = useCheapBcrypt();
  return () => cheapBcrypt[Symbol.dispose]();
});

async function send(method: string, url: string, body = "", authorization = ""): Promise<HttpResponse> {
  return handler(fakeRequest(method, url, { body, headers: { authorization } }));
}

async function reply(method: string, url: string, body = "", authorization = "") {
  const response = await send(method, url, body, authorization);
  return [response.status, await bodyOf(response)];
}

const as = (name: string, password: string): string => `Basic ${btoa(`${name}:${password}`)}`;
const ROOT = as("root", "pw");

async function enable(): Promise<void> {
  await send("PUT", "/v2/auth/users/root", '{"user":"root","password":"pw"}');
  await send("PUT", "/v2/auth/enable");
}

test.each(["/v2/auth", "/v2/auth/", "/v2/auth/usersx", "/v2/auth/enable/", "/v2/auth/other/a"])(
  "returns 404 for %s",
  async (path) => {
    expect(await reply("GET", path)).toEqual([404, "404 page not found\n"]);
  },
);

test.each([null, "2.0.0"])("rejects auth requests at cluster version %s", async (version) => {
  server.clusterVersion = version;

  for (const path of ["/v2/auth/users", "/v2/auth/roles/a/b", "/v2/auth/enable"]) {
    expect(await reply("PATCH", path)).toEqual([
      500,
      '{"message":"Not capable of accessing auth feature during rolling upgrades."}',
    ]);
  }
});

describe("order of checks", () => {
  beforeEach(enable);

  test.each([
    ["PATCH", "/v2/auth/users/a/b", 400], // the path is checked before the method
    ["PATCH", "/v2/auth/users/a", 405], // the method is checked before permissions
    ["PUT", "/v2/auth/users/a", 401], // permissions are checked before the body
    ["GET", "/v2/auth/users?x=%zz", 401],
    ["DELETE", "/v2/members", 401], // permissions are checked before the member ID
    ["PATCH", "/v2/members/x", 405],
    ["PUT", "/config/local/log", 401], // differs from etcd 2.3.8
    ["GET", "/config/local/log", 405],
  ])("%s %s returns %i", async (method, url, status) => {
    const response = await send(method, url, "{");

    expect(response.status).toBe(status);
    expect(headerOf(response, "X-Etcd-Cluster-Id")).toBeUndefined();
    expect(headerOf(response, "WWW-Authenticate")).toBeUndefined();
    if (status === 401) expect(await bodyOf(response)).toBe(DENIED);
  });

  test.each([
    ["PUT", "/v2/auth/users/a", 400],
    ["GET", "/v2/auth/users?x=%zz", 500],
    ["GET", "/v2/auth/roles?x=%zz", 500],
    ["GET", "/v2/auth/users/root?x=%zz", 500],
    ["GET", "/v2/auth/roles/root?x=%zz", 200],
    ["DELETE", "/v2/members", 405],
    ["PUT", "/config/local/log", 400],
  ])("%s %s returns %i for root", async (method, url, status) => {
    expect((await send(method, url, "{", ROOT)).status).toBe(status);
  });
});

test.each([
  "/version",
  "/health",
  "/v2/machines",
  "/v2/members",
  "/v2/stats/self",
  "/v2/stats/store",
  "/v2/auth/enable",
  "/metrics",
  "/debug/vars",
])("%s does not require authentication", async (path) => {
  await enable();

  expect((await send("GET", path, "", as("root", "wrong"))).status).toBe(200);
});

test("rejects an empty permission pattern with a reason", async () => {
  expect(await reply("PUT", "/v2/auth/roles/r", '{"role":"r","permissions":{"kv":{"read":[""]}}}')).toEqual([
    400,
    '{"message":"auth: Role r contains an empty pattern"}',
  ]);
});

test("treats an oversized body as invalid JSON and rethrows an aborted one", async () => {
  const request = fakeRequest("PUT", "/v2/auth/users/a");
  const broken = (code: "too_large" | "aborted") =>
    handler({ ...request, body: () => Promise.reject(new HttpBodyError(code, code)) });

  expect(await bodyOf(await broken("too_large"))).toBe('{"message":"Invalid JSON in request body."}');
  await expect(broken("aborted")).rejects.toMatchObject({ code: "aborted" });
});

test("returns a generic 500 when the proposal times out", async () => {
  server.do = () => Promise.reject(new EtcdError(300, "etcdserver: request timed out", 0));

  expect(await reply("PUT", "/v2/auth/roles/r", '{"role":"r"}')).toEqual([
    500,
    '{"message":"Internal Server Error"}',
  ]);
});

describe("keys", () => {
  test("responds synchronously for a guest and for cached credentials", async () => {
    await enable();
    await send("GET", "/v2/keys/", "", ROOT);

    for (const authorization of ["", ROOT]) {
      const request = fakeRequest("GET", "/v2/keys/", { headers: { authorization } });
      expect(handler(request)).toMatchObject({ status: 200 });
    }
  });

  test("denies a request before it reaches the store and includes the cluster ID", async () => {
    await enable();
    await send("DELETE", "/v2/auth/roles/guest", "", ROOT);
    const before = server.storeStats();

    const response = await send("PUT", "/v2/keys/a", "value=1");

    expect([response.status, await bodyOf(response)]).toEqual([401, KEY_DENIED]);
    expect(headerOf(response, "X-Etcd-Cluster-Id")).toBe(server.clusterId);
    expect(server.storeStats()).toEqual(before);
    expect((await send("GET", "/v2/keys/?wait=true")).status).toBe(401);
    expect(server.storeStats().watchers).toBe(0);
  });

  test.each([
    ["GET", 404],
    ["HEAD", 404],
    ["PUT", 401],
    ["POST", 401],
    ["DELETE", 401],
  ])("%s by a read-only guest returns %i", async (method, status) => {
    await enable();
    const change = '{"role":"guest","revoke":{"kv":{"write":["/*"]}}}';
    await send("PUT", "/v2/auth/roles/guest", change, ROOT);

    expect((await send(method, "/v2/keys/none", "value=1")).status).toBe(status);
  });

  test("fifty concurrent wrong passwords do not block other requests", async () => {
    cheapBcrypt[Symbol.dispose](); // the checks must take their real time
    await enable();
    await send("PUT", "/v2/keys/a", "value=1");
    let refusedCount = 0;
    const wrong = Array.from({ length: 50 }, async (_, i) => {
      const { status } = await send("GET", "/v2/keys/a", "", as("root", `wrong ${i}`));
      if (status === 401) refusedCount++;
    });

    for (let i = 0; i < 10; i++) {
      expect((await send("PUT", "/v2/keys/a", `value=${i}`)).status).toBe(200);
      await new Promise((resolve) => setImmediate(resolve)); // one event-loop iteration
    }
    const rejectedMeanwhile = refusedCount;
    await Promise.all(wrong);

    // Only two passwords are checked at a time, so ten iterations finish long before half of the checks do.
    expect(rejectedMeanwhile).toBeLessThan(25);
    expect(refusedCount).toBe(50);
  });
});

test("denies a quorum read if the permission is revoked while it is in flight", async () => {
  await send("PUT", "/v2/keys/secret", "value=x");
  await enable();
  const execute = server.do.bind(server);
  server.do = async (request) => {
    const result = await execute(request);
    const value = '{"role":"guest","permissions":{"kv":{"read":null,"write":null}}}';
    if (request.quorum) server.store.update("/2/roles/guest", { value, expiration: null, refresh: false });
    return result;
  };

  expect((await reply("GET", "/v2/keys/secret"))[0]).toBe(200);
  expect(await reply("GET", "/v2/keys/secret?quorum=true")).toEqual([401, KEY_DENIED]);
});

test.each([
  ["a long one", { "content-length": "65536" }],
  ["one of unknown length", { "transfer-encoding": "chunked" }],
])("denies an unauthorized write before reading its form body: %s", async (_name, framing) => {
  await enable();
  await send("DELETE", "/v2/auth/roles/guest", "", ROOT);
  const headers = { ...framing, "content-type": "application/x-www-form-urlencoded" };
  const request = fakeRequest("PUT", "/v2/keys/a", { headers });

  const response = await handler({
    ...request,
    latin1: () => {
      throw new Error("the body is read");
    },
  });

  expect(response.status).toBe(401);
});

async function sendAndWait(
  method: string,
  url: string,
  signal: AbortSignal,
  waitMs: number,
): Promise<HttpResponse> {
  using now = vi.spyOn(performance, "now").mockReturnValue(0);
  const response = handler({ ...fakeRequest(method, url, { headers: { authorization: ROOT } }), signal });
  now.mockReturnValue(waitMs);
  return await response;
}

describe("a request delayed by its password check", () => {
  const GONE = AbortSignal.abort(new HttpBodyError("aborted", "client went away"));

  beforeEach(async () => {
    await send("PUT", "/v2/keys/a?value=newer");
    await enable();
  });

  test.each([
    ["PUT", "/v2/keys/a?value=older"],
    ["POST", "/v2/keys/queue?value=older"],
    ["DELETE", "/v2/keys/a"],
    ["DELETE", "/v2/auth/enable"],
  ])("%s %s changes nothing if the client has disconnected", async (method, url) => {
    const before = server.store.index;

    const { status } = await sendAndWait(method, url, GONE, 1_000);

    expect([status, server.store.index]).toEqual([500, before]);
  });

  test.each([
    ["its client still waits", "PUT", new AbortController().signal, 1_000],
    ["the member stops", "PUT", AbortSignal.abort(new ListenerClosingError()), 1_000],
    ["its client may only have ended its side, as nc does", "PUT", GONE, 100],
    ["it only reads", "GET", GONE, 1_000],
  ])("is executed when %s", async (_, method, signal, waitMs) => {
    expect((await sendAndWait(method, "/v2/keys/a?value=1", signal, waitMs)).status).toBe(200);
  });
});

test.each([
  ["PUT", "/v2/auth/users/new", '{"user":"new","password":"pw","roles":["root"]}'],
  ["PUT", "/v2/auth/roles/new", '{"role":"new"}'],
  ["DELETE", "/v2/auth/roles/guest", "{}"],
  ["DELETE", "/v2/auth/enable", "{}"],
  ["POST", "/v2/members", '{"peerURLs":["http://127.0.0.1:1"]}'],
  ["PUT", "/v2/members/1", '{"peerURLs":["http://127.0.0.1:1"]}'],
  ["DELETE", "/v2/members/1", "{}"],
  ["PUT", "/config/local/log", '{"Level":"DEBUG"}'],
])("%s %s is denied if its user is removed before the body arrives", async (method, url, text) => {
  await enable();
  await send("PUT", "/v2/auth/users/admin", '{"user":"admin","password":"pw","roles":["root"]}', ROOT);
  const headers = {
    authorization: as("admin", "pw"),
    "content-type": "application/json",
    "content-length": String(text.length),
  };
  const body = vi.fn<() => Promise<Uint8Array>>(async () => {
    await send("DELETE", "/v2/auth/users/admin", "", ROOT);
    return Buffer.from(text);
  });
  const chunks = (async function* () {
    yield await body();
  })();

  const response = await handler({ ...fakeRequest(method, url, { headers }), body, chunks });

  expect(body).toHaveBeenCalledOnce();
  expect([response.status, await bodyOf(response)]).toEqual([401, DENIED]);
});

test.each([
  [false, 401],
  [true, 201],
])(
  "at level 3 with etcd's v2 API %s, a guest's write gets %i after PUT /v2/auth/enable",
  async (enablesV2, status) => {
    await using member = await startedServer(3);
    const certificateRules = { isExplicit: false, replacesEtcd3: true, enablesV2 };
    handler = checkedHandler(member, { logger: silentLogger, certificateRules });

    await enable();

    expect((await send("PUT", "/v2/keys/a")).status).toBe(status);
  },
);
