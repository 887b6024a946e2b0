import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { z } from "zod";
import type { HttpHandler } from "@kv/rafthttp/http";
import { newRequest } from "../../entries/v2/request.ts";
import type { EtcdServer } from "../../server.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import {
  bodyOf,
  fakeRequest,
  headerOf,
  type FakeRequestOptions,
} from "../../../test/support/http/fake-request.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { textJson } from "../../streams/node-json.ts";
import { keyFields, keyOf, valueFields, valueOf } from "./coding.ts";
import { flag, integer, jsonBody, repeated } from "./params.ts";
import { route } from "./route.ts";
import { routeListRoute } from "./route-list.ts";
import { tableRouter } from "./router.ts";
import { routeDepsOf } from "../../../test/support/http/api.ts";

const query = z.strictObject({ on: flag, n: integer.optional(), many: repeated(z.string()) });
const pair = z.strictObject({ ...keyFields, ...valueFields });

const common = { id: "test", summary: "", access: "caller", audit: null, responses: () => ({}) } as const;
const routes = [
  route({
    ...common,
    method: "GET",
    path: "/kv/query/:id",
    query,
    handle: (call, input) => call.json([call.param, input.query]),
  }),
  route({ ...common, method: "PUT", path: "/kv/absent", handle: null }),
  route({
    ...common,
    method: "POST",
    path: "/kv/echo",
    body: jsonBody(pair, 100),
    handle: (call, { body }) =>
      call.jsonText(`{${textJson("key", keyOf(body))},${textJson("value", valueOf(body) ?? "")}}`),
  }),
  route({
    ...common,
    method: "GET",
    path: "/kv/read/*",
    query,
    handle(call, input) {
      call.caller.require({ key: call.param, isWrite: false, recursive: input.query.on });
      return call.json({});
    },
  }),
];

let server: EtcdServer;
let handler: HttpHandler;

beforeAll(async () => {
  server = await startedServer();
  handler = tableRouter(routes, routeDepsOf(server));
});
afterAll(() => server.close());

async function send(method: string, url: string, options?: FakeRequestOptions): Promise<[number, unknown]> {
  const response = await handler(fakeRequest(method, url, options));
  return [response.status, JSON.parse(await bodyOf(response))];
}

const proposals = (): number => server.metrics().proposal.counts.reduce((sum, count) => sum + count);

describe("the /kv/ router", () => {
  it("is mounted on the client port and lists each feature once", async () => {
    const response = await checkedHandler(server)(fakeRequest("GET", "/kv/features"));
    const { level, features } = JSON.parse(await bodyOf(response));
    expect([level, features]).toEqual([0, [...new Set([...features, "lease"])]]);
  });

  it("lists its routes at /kv/", async () => {
    const response = await checkedHandler(server, { consulApi: true })(fakeRequest("GET", "/kv/"));
    const listed = JSON.parse(await bodyOf(response)).routes;
    expect(listed).toContainEqual({ method: "PUT", path: "/kv/raw/{key}", summary: expect.any(String) });
    expect(listed).toContainEqual({ method: "GET", path: "/kv/", summary: "List the routes" });
    expect(JSON.stringify(listed)).not.toContain("/v1/");
  });

  it("does not list a route that the server lacks", async () => {
    const listing = tableRouter([routeListRoute(routes)], routeDepsOf(server));
    const text = await bodyOf(await listing(fakeRequest("GET", "/kv/")));
    expect([text.includes("/kv/echo"), text.includes("/kv/absent")]).toEqual([true, false]);
  });

  it.each([
    ["/kv/config/color", "To read or write a key, use /kv/raw/config/color\nTo list the routes, GET /kv/\n"],
    ["/kv/a%0Ab", "To read or write a key, use /kv/raw/a%0Ab\nTo list the routes, GET /kv/\n"],
    ["/kv/leases/1/2", "To list the routes, GET /kv/\n"],
    ["/kv", "To list the routes, GET /kv/\n"],
  ])("suggests a route in the 404 for %s", async (path, hint) => {
    const response = await checkedHandler(server)(fakeRequest("GET", path));
    expect([response.status, await bodyOf(response)]).toEqual([404, `404 page not found\n${hint}`]);
  });

  it("returns 605 for an unsupported route", async () => {
    expect(await send("PUT", "/kv/absent")).toMatchObject([501, { errorCode: 605, cause: "PUT /kv/absent" }]);
  });

  it("returns 404 for an unknown path and 405 for another method", async () => {
    expect((await handler(fakeRequest("GET", "/kv/query/a/b"))).status).toBe(404);
    const response = await handler(fakeRequest("GET", "/kv/echo"));
    expect([response.status, headerOf(response, "Allow")]).toEqual([405, "POST"]);
  });

  it("parses path and query parameters", async () => {
    expect(await send("GET", "/kv/query/x")).toEqual([200, ["x", { on: false, many: [] }]]);
    expect(await send("GET", "/kv/query/x?on=true&n=7&many=a%20b&many=c&many=")).toEqual([
      200,
      ["x", { on: true, n: 7, many: ["a b", "c", ""] }],
    ]);
  });

  it.each([
    ["other=1", "unknown parameter other"],
    ["on=yes", "on: expected true or false, once"],
    ["n=1&n=2", "n: expected one value"],
    ["n=-1", "n: expected a non-negative integer"],
    ["n=9007199254740992", "n: expected a non-negative integer"],
    ["n=%zz", 'invalid URL escape "%zz"'],
  ])("rejects the query %s", async (text, cause) => {
    expect(await send("GET", `/kv/query/x?${text}`)).toMatchObject([400, { errorCode: 209, cause }]);
  });

  it.each([
    [
      { key: "a//b/", value: "é\n" },
      { key: "/a/b", value: "é\n" },
    ],
    [
      { keyBase64: "L2E=", valueBase64: "/wA=" },
      { key: "/a", valueBase64: "/wA=" },
    ],
    [{ keyBase64: "L/8=" }, { keyBase64: "L/8=", value: "" }],
  ])("decodes and encodes %j", async (sent, received) => {
    expect(await send("POST", "/kv/echo", { body: JSON.stringify(sent) })).toEqual([200, received]);
  });

  it.each([
    ["{", "the body is not valid JSON"],
    ['{"kye":"/a"}', "unknown field kye"],
    ["", "expected either key or keyBase64"],
    ['{"key":"/a","keyBase64":"L2E="}', "expected either key or keyBase64"],
    ['{"key":"/a","value":"","valueBase64":""}', "expected either value or valueBase64"],
    ['{"key":""}', "key is empty"],
    ['{"key":"/../2/users"}', "key has a . or .. component: /../2/users"],
    ['{"key":"/\\udc80"}', "key: expected valid Unicode"],
    ['{"keyBase64":"*"}', "keyBase64: expected base64"],
  ])("rejects the body %s", async (body, cause) => {
    expect(await send("POST", "/kv/echo", { body })).toMatchObject([400, { errorCode: 209, cause }]);
  });

  it("returns 602 for a body above the limit", async () => {
    expect(await send("POST", "/kv/echo", { body: " ".repeat(101) })).toMatchObject([
      413,
      { errorCode: 602 },
    ]);
  });

  it("proposes no raft entry for read barriers", async () => {
    const before = proposals();
    await Promise.all(Array.from({ length: 50 }, () => server.readBarrier()));
    expect(proposals() - before).toBe(0);
  });

  it("requires a prefix pattern for a recursive request, also from guests", async () => {
    const guest = { role: "guest", permissions: { kv: { read: ["/exact", "/dir/*"], write: [] } } };
    await server.do({ ...newRequest("PUT", "/2/roles/guest"), val: JSON.stringify(guest) });
    await server.do({ ...newRequest("PUT", "/2/enabled"), val: "true" });
    const urls = ["/exact", "/exact?on=true", "/dir?on=true", "/dir/a?on=true", "/directory", "/other"];
    const responses = await Promise.all(urls.map((url) => send("GET", `/kv/read${url}`)));
    expect(responses.map(([status]) => status)).toEqual([200, 401, 200, 200, 401, 401]);
    const headers = { authorization: `Basic ${btoa("nobody:secret")}` };
    expect(await send("GET", "/kv/read/exact", { headers })).toMatchObject([401, { errorCode: 110 }]);
  });
});
