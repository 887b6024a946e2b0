import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import type { ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { temporaryDirectory } from "../../test/support/data.ts";
import { kvctl } from "../../test/support/run-program.ts";

type Fault = (response: ServerResponse) => void;

const status =
  (code: number): Fault =>
  (response) =>
    response.writeHead(code).end("the proxy's own page");

let server: TestServer;

beforeAll(async () => {
  server = await startTestServer();
  const lease = await server.client.request("POST", "/kv/leases", { json: { ttl: 600 } });
  await server.client
    .txn()
    .set("/app/web", "10.0.0.1", { lease: (lease as { id: string }).id })
    .commit();
});

afterAll(() => server[Symbol.asyncDispose]());

/** Runs kvctl through a proxy that fails the first `count` requests for `route`. */
async function throughProxy(argv: readonly string[], route: string, fault: Fault, count: number) {
  await using proxy = createServer((incoming, outgoing) => {
    const { url = "", method, headers } = incoming;
    if (url.startsWith(route) && count-- > 0) return fault(outgoing);
    const forwarded = request(server.client.endpoints[0] + url, { method, headers }, (reply) =>
      reply.pipe(outgoing.writeHead(reply.statusCode ?? 502, reply.headers)),
    );
    incoming.pipe(forwarded);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const { port } = proxy.address() as AddressInfo;
  return await kvctl(["--no-sync", "--endpoints", `http://127.0.0.1:${port}`, ...argv]);
}

const EXPORT = ["export", "/app"];

describe.each<[string, Fault]>([
  ["500", status(500)],
  ["502", status(502)],
  ["a reset", (response) => response.destroy()],
  ["a truncated body", (response) => response.write('{"index":1}\n', () => response.destroy())],
])("after %s", (_, fault) => {
  test.each(["/kv/list", "/kv/txn", "/kv/leases"])(
    "from %s, export has the lease's TTL or fails",
    async (route) => {
      expect(await throughProxy(EXPORT, route, fault, 1)).toMatchObject({
        stdout: expect.stringMatching(/"\/web".*"ttl":\d+/),
        stderr: "",
      });
      const failed = await throughProxy(EXPORT, route, fault, Infinity);
      expect(failed).toMatchObject({ stdout: "", stderr: expect.stringContaining("Error:") });
    },
  );

  test("from /kv/features, export has the lease's TTL unless only /v2 ever responds", async () => {
    for (const count of [1, 3])
      expect(await throughProxy(EXPORT, "/kv/features", fault, count)).toMatchObject({
        stdout: expect.stringMatching(/"\/web".*"ttl":\d+/),
        stderr: "",
      });
    expect(await throughProxy(EXPORT, "/kv/", fault, Infinity)).toMatchObject({
      stdout: expect.stringContaining('"/web"'),
      stderr: expect.stringMatching(/^Warning: .* lease/),
    });
    expect(await throughProxy(EXPORT, "/", fault, Infinity)).toMatchObject({ stdout: "" });
  });
});

test.each([
  ["/kv/", 403],
  ["/kv/", 404],
  ["/kv/list", 404],
  ["/kv/txn", 405],
])("if a proxy rejects %s with %i, export uses the v2 API and warns", async (route, code) => {
  expect(await throughProxy(EXPORT, route, status(code), Infinity)).toMatchObject({
    stdout: expect.stringContaining('"/web"'),
    stderr: expect.stringMatching(/^Warning: .* lease/),
  });
});

test.each([
  [502, 1, false],
  [502, Infinity, true],
  [403, Infinity, false],
])("after status %i from /kv/features for %d requests, import warns: %s", async (code, count, warns) => {
  using directory = temporaryDirectory();
  const file = join(directory.path, "keys.json");
  writeFileSync(file, JSON.stringify(["/a", "/b"].map((key) => ({ key, value: "" }))));
  const argv = ["import", "/imported", "--file", file];

  const { stderr } = await throughProxy(argv, "/kv/features", status(code), count);

  expect(stderr).toMatch(warns ? /^Warning: .* as several changes/ : /^imported 2 of 2/);
});
