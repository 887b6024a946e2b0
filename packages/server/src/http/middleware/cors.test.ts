import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { withCors } from "./cors.ts";
import { fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";

const ALLOW_ORIGIN = "Access-Control-Allow-Origin";
const NAMES = ["Access-Control-Allow-Methods", ALLOW_ORIGIN, "Access-Control-Allow-Headers"];
const now: HttpHandler = () => ({ status: 404, headers: [["Allow", "GET"]], body: "no" });
const later: HttpHandler = async (request) => now(request);

function from(origin: string | null) {
  return fakeRequest("GET", "/v2/keys", { headers: origin === null ? {} : { origin } });
}

test.each([
  [["*"], "http://a", "*"],
  [["*"], null, "*"],
  [["http://b", "*"], "http://b", "*"],
  [["http://a", "http://b:80"], "http://b:80", "http://b:80"],
  [["http://a"], "http://b", undefined],
  [["http://a"], "http://A", undefined],
  [["http://a"], "http://a/", undefined],
  [["http://a"], null, undefined],
])("with origins %j, a request from %j is allowed as %j", async (origins, origin, allowed) => {
  for (const handler of [now, later]) {
    const response = await withCors(handler, origins)(from(origin));

    expect(headerOf(response, ALLOW_ORIGIN)).toBe(allowed);
  }
});

const exposed = async (origin: string, accept: string) => {
  const request = fakeRequest("GET", "/v2/keys", { headers: { origin, accept } });
  return headerOf(await withCors(now, ["http://a"])(request), "Access-Control-Expose-Headers");
};

test("exposes the index headers only to an allowed origin that requests them", async () => {
  expect(await exposed("http://a", "*/*; expose=etcd-headers")).toContain("X-Etcd-Index");
  expect(await exposed("http://a", "*/*")).toBeUndefined();
  expect(await exposed("http://b", "*/*; expose=etcd-headers")).toBeUndefined();
});

test("preserves the status, body and other headers", async () => {
  for (const handler of [now, later]) {
    const response = await withCors(handler, ["*"])(from(null));

    expect(response).toMatchObject({ status: 404, body: "no" });
    expect(response.headers.map(([name]) => name)).toStrictEqual(["Allow", ...NAMES]);
    expect(headerOf(response, "Access-Control-Allow-Methods")).toBe("POST, GET, OPTIONS, PUT, DELETE");
    expect(headerOf(response, "Access-Control-Allow-Headers")).toBe("accept, content-type, authorization");
  }
});

test("replaces the CORS headers of a proxied response", async () => {
  const passedOn = withCors(now, ["*"]);

  const response = await withCors(passedOn, ["http://a"])(from("http://a"));

  expect(response.headers.map(([name]) => name)).toStrictEqual(["Allow", ...NAMES]);
  expect(headerOf(response, ALLOW_ORIGIN)).toBe("http://a");
  // An origin that this server does not allow may still be allowed by the upstream server.
  expect(headerOf(await withCors(passedOn, ["http://a"])(from("http://b")), ALLOW_ORIGIN)).toBe("*");
});

test("returns the handler unwrapped if there are no origins", () => {
  expect(withCors(now, [])).toBe(now);
});
