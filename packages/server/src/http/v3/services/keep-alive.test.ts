import { once } from "node:events";
import { NONE } from "@kv/raft";
import { expect, test, vi } from "vitest";
import { call, listen, until } from "../../../../../http/test/support/grpc-listener.ts";
import { V3Client } from "../../../../test/support/http/v3-client.ts";

/** A LeaseKeepAliveRequest for the ID 1. */
const RENEWAL = Buffer.of(0, 0, 0, 0, 2, 8, 1);

test.each<[string, (v3: V3Client) => unknown, string]>([
  ["its user loses the permission", (v3) => v3.setRole("alice", ["/public/*"]), "7"],
  ["its token is revoked", (v3) => v3.admin("DELETE /v2/auth/users/alice"), "16"],
])("an open keep-alive stream ends if %s", async (_name, change, status) => {
  const { v3, alice } = await V3Client.withUsers();
  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, alice);
  await v3.post("/kv/put", { key: "/alice/a", lease: 1 }, alice);
  const { dial } = await listen(v3.handler);
  const headers = { token: alice, hasleader: "true" };
  const { stream, result } = call(dial(), "/etcdserverpb.Lease/LeaseKeepAlive", headers);
  const ended = result();
  stream.write(RENEWAL);
  await once(stream, "data");

  await change(v3);
  v3.records.length = 0;
  stream.end(RENEWAL);

  expect((await ended).status).toBe(status);
  expect(v3.api.server.metrics().txns?.renewed).toBe(1);
  expect(v3.records.map(({ outcome }) => outcome)).toEqual(["denied"]);
});

test("an idle keep-alive stream fails without a leader only if it requires one", async () => {
  const v3 = await V3Client.start();
  const { dial } = await listen(v3.handler);
  const open = async (headers: Record<string, string>) => {
    const { stream, result } = call(dial(), "/etcdserverpb.Lease/LeaseKeepAlive", headers);
    const ended = result();
    v3.api.clock.advance(10);
    stream.write(RENEWAL);
    await once(stream, "data");
    return { stream, ended };
  };
  const [strict, lenient] = [await open({ hasleader: "true" }), await open({})];

  vi.spyOn(v3.api.server.localState, "outage").mockReturnValue("no-leader");
  await v3.api.advance(1_000);
  lenient.stream.end();

  expect((await strict.ended).fields).toMatchObject({
    "grpc-status": "14",
    "grpc-message": "etcdserver: no leader",
  });
  expect((await lenient.ended).status).toBe("0");
});

test("a keep-alive stream checks for outages only while it is open", async () => {
  const v3 = await V3Client.start();
  const { dial } = await listen(v3.handler);
  const { stream, result } = call(dial(), "/etcdserverpb.Lease/LeaseKeepAlive", { hasleader: "true" });
  const ended = result();
  for (let i = 0; i < 3; i++) {
    v3.api.clock.advance(10);
    stream.write(RENEWAL);
    await once(stream, "data");
  }
  stream.end();
  expect((await ended).status).toBe("0");

  const outage = vi.spyOn(v3.api.server.localState, "outage");
  await v3.api.advance(1_000);

  expect(outage).not.toHaveBeenCalled();
});

test("a keep-alive stream that requires a leader survives an election", async () => {
  const v3 = await V3Client.start();
  const { dial } = await listen(v3.handler);
  const { stream, result } = call(dial(), "/etcdserverpb.Lease/LeaseKeepAlive", { hasleader: "true" });
  await once(stream, "response");

  vi.spyOn(v3.api.server, "leader", "get").mockReturnValue(NONE);
  v3.api.clock.advance(10);
  stream.end(RENEWAL);

  expect((await result()).status).toBe("0");
});

test.each([
  ["/etcdserverpb.Lease/LeaseKeepAlive", "/lease/keepalive", RENEWAL],
  ["/v3electionpb.Election/Observe", "/election/observe", Buffer.of(0, 0, 0, 0, 3, 10, 1, 97)],
  ["/etcdserverpb.Maintenance/Snapshot", "/maintenance/snapshot", Buffer.alloc(5)],
])("%s fails without a leader while a request is in flight", async (method, path, request) => {
  const v3 = await V3Client.start();
  const { server } = v3.api;
  const never = vi.fn<() => Promise<never>>(() => new Promise(() => undefined));
  vi.spyOn(server, "readBarrier").mockImplementation(never);
  vi.spyOn(server.leases, "renew").mockImplementation(never);
  const { stream, result } = call((await listen(v3.handler)).dial(), method, { hasleader: "true" });
  stream.write(request);
  const json = v3.post(path, { ID: 1, name: "YQ==" }, undefined, { "grpc-metadata-hasleader": "true" });
  await until(() => expect(never).toHaveBeenCalledTimes(2));

  vi.spyOn(server.localState, "outage").mockReturnValue("no-leader");
  await v3.api.advance(1_000);

  expect((await result()).fields).toMatchObject({
    "grpc-status": "14",
    "grpc-message": "etcdserver: no leader",
  });
  expect(JSON.stringify(await json)).toContain("etcdserver: no leader");
});
