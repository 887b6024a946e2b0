import { once } from "node:events";
import { createServer, type RequestListener, type Server } from "node:http";
import { expect, test, vi } from "vitest";
import { portOf } from "../test/support/member.ts";
import { fetchMembers, fetchVersion } from "./peer-client.ts";

const OPTIONS = { timeoutMs: 2_000 };

test("fetchMembers returns the members and the cluster ID", async () => {
  await using server = await startServer((request, response) => {
    expect(request.url).toBe("/members");
    response.setHeader("X-Etcd-Cluster-ID", "9310fed51ebd797a");
    response.end('[{"id":14926168586145543212,"peerURLs":["http://127.0.0.1:1"],"name":"A"}]\n');
  });

  expect(await fetchMembers(server.url, OPTIONS)).toEqual({
    clusterId: "9310fed51ebd797a",
    members: [{ id: "cf24673f32ccb42c", name: "A", peerUrls: ["http://127.0.0.1:1"], clientUrls: [] }],
  });
});

test.each([
  { body: '{"etcdserver":"2.3.8","etcdcluster":"2.3.0"}', versions: { server: "2.3.8", cluster: "2.3.0" } },
  {
    body: '{"etcdserver":"2.3.8","etcdcluster":"not_decided"}',
    versions: { server: "2.3.8", cluster: null },
  },
])("fetchVersion parses $body", async ({ body, versions }) => {
  await using server = await startServer((_, response) => response.end(body));

  expect(await fetchVersion(server.url, OPTIONS)).toEqual(versions);
});

test("treats a member without /version as etcd 2.0", async () => {
  await using server = await startServer((_, response) => {
    response.statusCode = 404;
    response.end("404 page not found\n");
  });

  expect(await fetchVersion(server.url, OPTIONS)).toEqual({ server: "2.0.0", cluster: "2.0.0" });
});

test.each([
  { name: "another status", status: 500, body: "[]", code: "E_STATUS" },
  { name: "no cluster id", status: 200, body: "[]", code: "E_FRAME" },
  { name: "an oversized response", status: 200, body: " ".repeat(2 << 20), code: "E_TOO_LARGE" },
])("fails with $code for $name", async ({ status, body, code }) => {
  await using server = await startServer((_, response) => {
    response.statusCode = status;
    response.end(body);
  });

  await expect(fetchMembers(server.url, OPTIONS)).rejects.toMatchObject({ code });
});

test("rejects a /version response without versions", async () => {
  await using server = await startServer((_, response) => response.end("{}"));

  await expect(fetchVersion(server.url, OPTIONS)).rejects.toMatchObject({ code: "E_FRAME" });
});

test("aborts a hung request on timeout or on the caller's signal", async () => {
  await using server = await startServer(() => {});
  const caller = new AbortController();
  const waiting = fetchMembers(server.url, { timeoutMs: 60_000, signal: caller.signal });
  await once(server.server, "request");

  caller.abort(new Error("enough"));

  await expect(waiting).rejects.toThrow("enough");
  await expect(fetchMembers(server.url, { timeoutMs: 20 })).rejects.toMatchObject({ name: "TimeoutError" });
});

test("removes its listener from a long-lived signal", async () => {
  await using server = await startServer((_, response) =>
    response.end('{"etcdserver":"1","etcdcluster":"1"}'),
  );
  const { signal } = new AbortController();
  const added = vi.spyOn(signal, "addEventListener");
  const removed = vi.spyOn(signal, "removeEventListener");

  await fetchVersion(server.url, { ...OPTIONS, signal });

  expect(added).toHaveBeenCalledTimes(1);
  expect(removed.mock.calls.map(([, listener]) => listener)).toEqual(
    added.mock.calls.map(([, listener]) => listener),
  );
});

test("rejects an invalid peer URL", async () => {
  await expect(fetchMembers("ftp://a", OPTIONS)).rejects.toMatchObject({ code: "E_URL" });
});

async function startServer(
  listener: RequestListener,
): Promise<AsyncDisposable & { readonly url: string; readonly server: Server }> {
  const server = createServer(listener);
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    server,
    url: `http://127.0.0.1:${portOf(server)}`,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      server.close();
      await once(server, "close");
    },
  };
}
