import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { withBrowserChecks, type BrowserChecks } from "./origin-checks.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";

const handler: HttpHandler = () => ({ status: 200, headers: [], body: null });

async function statusOf(
  method: string,
  headers: Readonly<Record<string, string>>,
  checks: Partial<BrowserChecks> = {},
): Promise<number> {
  const checked = withBrowserChecks(handler, { origins: [], hosts: ["*"], ...checks });
  return (await checked(fakeRequest(method, "/v2/keys/a", { headers, body: "value=1" }))).status;
}

test.each([
  ["of another website", { host: "kv:2379", origin: "https://evil.example" }],
  ["that does not say where it comes from", { host: "kv:2379", origin: "null" }],
  ["of another port of the same machine", { host: "kv:2379", origin: "http://kv:8080" }],
  ["of a name that begins with ours", { host: "kv", origin: "http://kv.evil.example" }],
  ["of the same site, but another name", { host: "kv", origin: "http://a", "sec-fetch-site": "same-site" }],
  ["when there is no Host", { origin: "http://" }],
])("rejects a form from a page %s", async (_, headers) => {
  expect(await statusOf("POST", headers)).toBe(403);
  for (const method of ["GET", "PUT", "DELETE", "OPTIONS"]) expect(await statusOf(method, headers)).toBe(200);
});

test.each([
  ["programs, which send no Origin", { host: "kv:2379" }],
  ["a page of our own", { host: "kv:2379", origin: "http://kv:2379" }],
  ["a page of our own, whatever its case", { host: "KV.example", origin: "http://kv.example" }],
  ["a page of our own at an IPv6 address", { host: "[::1]:2379", origin: "http://[::1]:2379" }],
  ["a page behind a proxy that ends TLS", { host: "kv.example", origin: "https://kv.example" }],
  ["a page behind a proxy that names its port", { host: "kv.example:443", origin: "https://kv.example" }],
  [
    "a page behind a proxy that changes the Host",
    { host: "10.0.0.1:2379", origin: "https://kv.example", "x-forwarded-host": "a, kv.example" },
  ],
  [
    "a page that the browser knows as our own",
    { host: "10.0.0.1:2379", origin: "https://kv.example", "sec-fetch-site": "same-origin" },
  ],
])("%s may POST", async (_, headers) => {
  expect(await statusOf("POST", headers)).toBe(200);
});

test("allowed origins may POST", async () => {
  const headers = { host: "kv:2379", origin: "https://app.example" };

  expect(await statusOf("POST", headers, { origins: ["https://app.example"] })).toBe(200);
  expect(await statusOf("POST", headers, { origins: ["*"] })).toBe(200);
  expect(await statusOf("POST", headers, { origins: ["https://app.example:1"] })).toBe(403);
});

test.each([
  ["kv.example", 200],
  ["KV.example.:2379", 200],
  ["localhost:2379", 200],
  ["127.0.0.1:2379", 200],
  ["10.1.2.3", 200],
  ["[::1]:2379", 200],
  ["::1", 200],
  ["", 200],
  ["evil.example", 421],
  ["evil.example:2379", 421],
  ["kv.example.evil.example", 421],
  ["127.0.0.1.evil.example", 421],
  ["[evil]", 421],
])("with allowed host kv.example, Host %j returns %i", async (host, status) => {
  expect(await statusOf("GET", { host }, { hosts: ["kv.example"] })).toBe(status);
  for (const hosts of [[], ["*"], ["a", "*"]]) expect(await statusOf("GET", { host }, { hosts })).toBe(200);
});

test("accepts any Host over TLS, where the certificate verifies the name", async () => {
  const checked = withBrowserChecks(handler, { origins: [], hosts: ["kv.example"] });
  const request = fakeRequest("GET", "/", { headers: { host: "other.example" } });

  const response = await checked({ ...request, isSecure: true });

  expect(response.status).toBe(200);
});
