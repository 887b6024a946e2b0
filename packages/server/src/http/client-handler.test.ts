import { beforeEach, describe, expect, test, vi } from "vitest";
import { HttpBodyError, type HttpHandler, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { parseNodeId } from "@kv/raft/codec";
import { checkedHandler } from "../../test/support/http/leak-check.ts";
import { KeyMetrics } from "./v2/keys/key-metrics.ts";
import {
  bodyOf,
  fakeRequest,
  headerOf,
  type FakeRequestOptions,
} from "../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";

const NOW = 1_795_000_000_000_000_000n;

let server: MemoryServer;
let handler: HttpHandler;

beforeEach(() => {
  server = new MemoryServer(() => NOW);
  handler = checkedHandler(server, { now: () => NOW, logger: silentLogger });
});

async function send(method: string, url: string, options?: FakeRequestOptions): Promise<HttpResponse> {
  return handler(fakeRequest(method, url, options));
}

async function put(url: string, body: string): Promise<HttpResponse> {
  return send("PUT", url, { body });
}

describe("routing", () => {
  test.each([
    "/v2/keysfoo",
    "/v2/machines/",
    "/version/",
    "/v2/stats",
    "/v2/stats/store/",
    "/v2",
    "/",
    "/members",
    "/rafts",
    "/metrics",
    "/V2/keys",
  ])("returns 404 for %s", async (path) => {
    const response = await send("POST", path);

    expect(response.status).toBe(404);
    expect(await bodyOf(response)).toBe("404 page not found\n");
    expect(response.headers).toEqual([
      ["Content-Type", "text/plain; charset=utf-8"],
      ["X-Content-Type-Options", "nosniff"],
    ]);
  });

  test.each([
    ["/v2/keys/a", "PATCH", "HEAD,GET,PUT,POST,DELETE"],
    ["/v2/keys/a", "get", "HEAD,GET,PUT,POST,DELETE"],
    ["/v2/members", "HEAD", "GET,POST,DELETE,PUT"],
    ["/v2/machines", "PUT", "GET,HEAD"],
    ["/v2/stats/self", "HEAD", "GET"],
    ["/v2/stats/leader", "PUT", "GET"],
    ["/v2/stats/store", "DELETE", "GET"],
    ["/version", "HEAD", "GET"],
    ["/health", "POST", "GET"],
  ])("%s rejects %s with 405", async (path, method, allow) => {
    const response = await send(method, path);

    expect(response.status).toBe(405);
    expect(headerOf(response, "Allow")).toBe(allow);
    expect(headerOf(response, "X-Etcd-Cluster-Id")).toBeUndefined();
    expect(await bodyOf(response)).toBe("Method Not Allowed\n");
  });

  test.each(["/v2/keys/a", "/nothing", "/v2//keys", "/version"])(
    "OPTIONS %s returns an empty 200",
    async (path) => {
      expect(await send("OPTIONS", path)).toEqual({ status: 200, headers: [], body: null });
    },
  );

  test("redirects an unclean path before validating the request", async () => {
    const response = await send("DELETE", "/v2/keys/a/../b?recursive=zzz");

    expect(response.status).toBe(301);
    expect(headerOf(response, "Location")).toBe("/v2/keys/b?recursive=zzz");
  });
});

describe("keys", () => {
  test("responds to a read synchronously", () => {
    const response = handler(fakeRequest("GET", "/v2/keys/?recursive=true"));

    expect(response).not.toBeInstanceOf(Promise);
    expect(response).toMatchObject({
      status: 200,
      headers: [
        ["Content-Type", "application/json"],
        ["X-Etcd-Cluster-Id", "cdf818194e3a8c32"],
        ["X-Etcd-Index", "0"],
        ["X-Raft-Index", "4"],
        ["X-Raft-Term", "2"],
      ],
      body: '{"action":"get","node":{"dir":true}}\n',
    });
  });

  test("X-Raft-Index is the index at response time", async () => {
    const response = put("/v2/keys/a", "value=1");
    server.raftIndex = 77;

    expect(headerOf(await response, "X-Raft-Index")).toMatch(/^7[78]$/);
  });

  test.each([
    ["PUT", "value=1", 201, "set"],
    ["POST", "value=1", 201, "create"],
    ["PUT", "prevExist=false", 201, "create"],
  ])("%s with %s returns %i and action %s", async (method, body, status, action) => {
    const response = await send(method, "/v2/keys/new", { body });

    expect(response.status).toBe(status);
    expect(JSON.parse(await bodyOf(response))).toMatchObject({ action });
  });

  test("errors use the client's key name and have no raft headers", async () => {
    const response = await send("GET", "/v2/keys/no");

    expect(response.status).toBe(404);
    expect(response.headers.map(([name]) => name)).toEqual([
      "Content-Type",
      "X-Etcd-Cluster-Id",
      "X-Etcd-Index",
    ]);
    expect(await bodyOf(response)).toBe(
      '{"errorCode":100,"message":"Key not found","cause":"/no","index":0}\n',
    );
  });

  test("errors about the root have no cause, except for 'Root is read only'", async () => {
    const swap = await send("DELETE", "/v2/keys?prevValue=x");
    const remove = await send("DELETE", "/v2/keys/?recursive=true");

    expect(await bodyOf(swap)).toBe('{"errorCode":102,"message":"Not a file","index":0}\n');
    expect(await bodyOf(remove)).toBe(
      '{"errorCode":107,"message":"Root is read only","cause":"/","index":0}\n',
    );
  });

  test("parses the body only for PUT and POST with a form Content-Type", async () => {
    const body = "value=x";
    const asText = await send("PUT", "/v2/keys/a", { body, headers: { "content-type": "text/plain" } });
    const untyped = await send("PUT", "/v2/keys/b", { body, headers: { "content-type": "" } });
    const upper = await send("PUT", "/v2/keys/c", {
      body,
      headers: { "content-type": "Application/X-WWW-Form-URLencoded; charset=x" },
    });
    const removed = await send("DELETE", "/v2/keys/c", { body: "prevValue=nope" });

    expect(await bodyOf(asText)).toContain('"value":""');
    expect(await bodyOf(untyped)).toContain('"value":""');
    expect(await bodyOf(upper)).toContain('"value":"x"');
    expect(removed.status).toBe(200);
  });

  test("returns error 210 for a malformed Content-Type", async () => {
    const response = await send("PUT", "/v2/keys/a", { headers: { "content-type": "a b" } });

    expect(response.status).toBe(400);
    expect(await bodyOf(response)).toContain('"errorCode":210,"message":"Invalid POST form","cause":"mime: ');
  });

  test("returns error 210 for an oversized form and rethrows a client disconnect", async () => {
    const request = fakeRequest("PUT", "/v2/keys/a", { body: "" });
    const broken = (error: Error): HttpRequest => ({ ...request, latin1: () => Promise.reject(error) });

    const tooLarge = await handler(broken(new HttpBodyError("too_large", "")));

    expect(await bodyOf(tooLarge)).toBe(
      '{"errorCode":210,"message":"Invalid POST form","cause":"http: POST too large","index":0}\n',
    );
    const gone = new HttpBodyError("aborted", "");
    await expect(handler(broken(gone))).rejects.toBe(gone);
  });

  // Observed on etcd 3.4.23.
  test.each([
    ["PUT", "/v2/keys/a", "value=2", '{"action":"set"}\n'],
    ["PUT", "/v2/keys/a?prevExist=true", "value=2", '{"action":"update"}\n'],
    ["PUT", "/v2/keys/a?prevValue=1", "value=2", '{"action":"compareAndSwap"}\n'],
    ["POST", "/v2/keys/d", "value=2", '{"action":"create"}\n'],
    ["DELETE", "/v2/keys/a", "", expect.stringContaining('"prevNode":{"key":"/a"')],
    ["GET", "/v2/keys/a", "", expect.stringContaining('"value":"1"')],
  ])("noValueOnSuccess on %s %s", async (method, url, body, expected) => {
    await put("/v2/keys/a", "value=1");

    const response = await send(method, `${url}${url.includes("?") ? "&" : "?"}noValueOnSuccess=true`, {
      body,
    });

    expect(await bodyOf(response)).toEqual(expected);
  });

  test.each(["", "&quorum=true"])(
    "lists a large directory as of the read%s and includes serialization in its latency",
    async (quorum) => {
      const metrics = new KeyMetrics();
      handler = checkedHandler(server, { now: () => NOW, logger: silentLogger, metrics });
      for (let i = 0; i < 5_000; i++) await put(`/v2/keys/d/${i}`, "value=old");
      const url = `/v2/keys/d?recursive=true&sorted=true${quorum}`;
      const { durations } = metrics.byMethod[quorum === "" ? "GET" : "QGET"];

      const pending = send("GET", url);
      await Promise.resolve(); // lets the quorum read take its position in the raft log
      await put("/v2/keys/d/0", "value=new");
      expect(durations.counts.reduce((a, b) => a + b)).toBe(0);
      const response = await pending;

      expect(headerOf(response, "X-Etcd-Index")).toBe("5000");
      const { node } = JSON.parse(await bodyOf(response)) as {
        node: { nodes: { key: string; value: string }[] };
      };
      expect(node.nodes).toHaveLength(5_000);
      expect(node.nodes[0]).toMatchObject({ key: "/d/0", value: "old" });
      expect(durations.counts.reduce((a, b) => a + b)).toBe(1);
    },
  );

  test("a watch sends its headers immediately and removes the watcher on disconnect", async () => {
    const response = await send("GET", "/v2/keys/a?wait=true&stream=true");

    expect(response.status).toBe(200);
    expect(server.storeStats().watchers).toBe(1);
    const body = response.body as AsyncIterable<string>;
    await body[Symbol.asyncIterator]().return?.();
    expect(server.storeStats().watchers).toBe(0);
  });

  test("logs an unexpected error and returns a generic 500", async () => {
    const error = vi.fn<(message: string) => void>();
    const broken = Object.assign(new MemoryServer(() => NOW), {
      do: () => Promise.reject(new Error("secret")),
    });
    handler = checkedHandler(broken, { now: () => NOW, logger: { ...silentLogger, error } });

    const response = await send("GET", "/v2/keys/a");

    expect(response.status).toBe(500);
    expect(await bodyOf(response)).toBe('{"message":"Internal Server Error"}');
    expect(error).toHaveBeenCalledOnce();
  });
});

test("returns an error, not an empty body, if a large listing is aborted", async () => {
  const file = { dir: false, value: "v", expiration: null, refresh: false };
  for (let i = 0; i < 2_000; i++) server.store.set(`/1/d/${i}`, file);

  const response = await send("GET", "/v2/keys/d", { signal: AbortSignal.abort() });

  expect(response.status).toBe(500);
  expect(await bodyOf(response)).toContain('"errorCode":300');
});

describe("informational endpoints", () => {
  test("/version reports the server version, and the cluster version once decided", async () => {
    expect(await bodyOf(await send("GET", "/version"))).toBe('{"etcdserver":"2.3.8","etcdcluster":"2.3.0"}');

    server.clusterVersion = null;
    expect(await bodyOf(await send("GET", "/version"))).toBe(
      '{"etcdserver":"2.3.8","etcdcluster":"not_decided"}',
    );
  });

  test("/health reports the server's health", async () => {
    const healthy = await send("GET", "/health");
    server.healthy = false;
    const unhealthy = await send("GET", "/health");

    expect([healthy.status, await bodyOf(healthy)]).toEqual([200, '{"health": "true"}']);
    expect([unhealthy.status, await bodyOf(unhealthy)]).toEqual([503, '{"health": "false"}\n']);
    expect(headerOf(unhealthy, "X-Content-Type-Options")).toBe("nosniff");
  });

  test("/v2/machines lists all client URLs in byte order", async () => {
    const members = server.members();
    vi.spyOn(server, "members").mockReturnValue(
      members.flatMap((member) => [
        { ...member, clientUrls: ["http://b:1", "http://B:1"] },
        { ...member, clientUrls: ["http://a:1"] },
        { ...member, clientUrls: [] },
      ]),
    );

    expect(await bodyOf(await send("GET", "/v2/machines"))).toBe("http://B:1, http://a:1, http://b:1");
  });

  test("/v2/stats/self omits zero rates", async () => {
    server.sendPackageRate = 1.5;
    vi.stubEnv("TZ", "UTC");

    expect(await bodyOf(await send("GET", "/v2/stats/self"))).toBe(
      '{"name":"memory","id":"8e9e05c52164694d","state":"StateLeader","startTime":"2023-11-14T22:13:20.12Z",' +
        '"leaderInfo":{"leader":"8e9e05c52164694d","uptime":"26388h53m19s","startTime":"2023-11-14T22:13:21Z"},' +
        '"recvAppendRequestCnt":0,"sendAppendRequestCnt":7,"sendPkgRate":1.5}',
    );
    vi.unstubAllEnvs();
  });

  test("/v2/stats/leader sorts followers by ID string and returns 403 on a follower", async () => {
    const latency = { current: 0.5, average: 0.25, standardDeviation: 0, minimum: 0.125, maximum: 0.5 };
    const stats = { latency, fail: 1, success: 2 };
    server.followers = new Map([
      [parseNodeId("b"), stats],
      [parseNodeId("10"), stats],
    ]);
    const json =
      '{"latency":{"current":0.5,"average":0.25,"standardDeviation":0,"minimum":0.125,"maximum":0.5},"counts":{"fail":1,"success":2}}';

    expect(await bodyOf(await send("GET", "/v2/stats/leader"))).toBe(
      `{"leader":"8e9e05c52164694d","followers":{"10":${json},"b":${json}}}`,
    );

    server.followers = null;
    const elsewhere = await send("GET", "/v2/stats/leader");
    expect([elsewhere.status, await bodyOf(elsewhere)]).toEqual([403, '{"message":"not current leader"}']);
  });

  test("/v2/stats/store prints the counters in etcd's order", async () => {
    await put("/v2/keys/a", "value=1");

    const body = await bodyOf(await send("GET", "/v2/stats/store"));

    expect(body).toMatch(/^\{"getsSuccess":0,"getsFail":0,"setsSuccess":1,.*"expireCount":0,"watchers":0\}$/);
    expect(Object.keys(JSON.parse(body) as object)).toHaveLength(16);
  });
});
