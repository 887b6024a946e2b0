// Sends a guest's requests to every API, for its own lease and for one without an owner, such as one from etcd.

import { describe, expect, test } from "vitest";
import { set } from "../../../test/support/http/api.ts";
import { call, listen } from "../../../../http/test/support/grpc-listener.ts";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const ID = "0000000000000001";

/** A gRPC message whose first field is the lease's ID. */
const ID_MESSAGE = Buffer.from([0, 0, 0, 0, 2, 8, 1]);

/** Each request returns "allowed", or its error code. */
const REQUESTS: [name: string, denial: number, send: (v3: V3Client) => Promise<unknown>][] = [
  ["GET /kv/leases/ID", 601, (v3) => kv(v3, `GET /kv/leases/${ID}`)],
  ["GET /kv/leases/ID?stale=true", 601, (v3) => kv(v3, `GET /kv/leases/${ID}?stale=true`)],
  ["DELETE /kv/leases/ID", 601, (v3) => kv(v3, `DELETE /kv/leases/${ID}`)],
  ["/v3/lease/timetolive", 3, (v3) => json(v3, "/lease/timetolive")],
  ["/v3/lease/revoke", 3, (v3) => json(v3, "/lease/revoke")],
  ["LeaseTimeToLive", 3, (v3) => grpc(v3, "LeaseTimeToLive")],
  ["LeaseRevoke", 3, (v3) => grpc(v3, "LeaseRevoke")],
];

async function kv({ api }: V3Client, line: string, body?: object): Promise<unknown> {
  return (await api.send(line, body))[1]["errorCode"] ?? "allowed";
}

async function json(v3: V3Client, path: string, body: object = { ID: 1 }): Promise<unknown> {
  return (await v3.post(path, body))["code"] ?? "allowed";
}

async function grpc({ handler }: V3Client, method: string): Promise<unknown> {
  const { stream, result } = call((await listen(handler)).dial(), `/etcdserverpb.Lease/${method}`);
  stream.end(ID_MESSAGE);
  return Number((await result()).status) || "allowed";
}

/** Grants the lease before authentication is enabled. Guests may read every key. */
async function withLease(guestWrites: readonly string[], keys: readonly string[]): Promise<V3Client> {
  const v3 = await V3Client.start();
  await v3.post("/lease/grant", { ID: 1, TTL: 60 });
  for (let start = 0; start < keys.length; start += 100)
    await v3.post("/kv/txn", {
      success: keys.slice(start, start + 100).map((key) => put(key, { lease: 1 })),
    });
  await v3.api.enableAuth();
  await v3.setRole("guest", ["/*"], guestWrites);
  return v3;
}

const CASES = [
  { writes: [], keys: [], isAllowed: false },
  { writes: [], keys: ["/a/1"], isAllowed: false },
  { writes: ["/a/*"], keys: [], isAllowed: false },
  { writes: ["/a/*"], keys: ["/a/1", "/b", "/a/2"], isAllowed: false },
  { writes: ["/a/*"], keys: ["/a/1", "/a/2"], isAllowed: true },
  { writes: ["/*"], keys: [], isAllowed: true },
];

test.for(REQUESTS.flatMap(([name, denial, send]) => CASES.map((row) => ({ name, denial, send, ...row }))))(
  "$name by a guest who may write $writes, for the keys $keys, is allowed: $isAllowed",
  async ({ name, denial, send, writes, keys, isAllowed }) => {
    const v3 = await withLease(writes, keys);
    const { server } = v3.api;
    const index = server.etcdIndex;

    const isDeniedKey = name.startsWith("DELETE") && keys.length > 0;
    expect(await send(v3)).toBe(isAllowed ? "allowed" : isDeniedKey ? 110 : denial);

    expect(server.leases.local.get(ID, null) === null).toBe(isAllowed && /DELETE|revoke/i.test(name));
    if (!isAllowed) expect(server.etcdIndex).toBe(index);
    if (!name.includes("/kv/"))
      expect(v3.records.some(({ outcome }) => outcome === "denied")).toBe(!isAllowed);
  },
);

test("the last of many keys closes a lease to a guest", async () => {
  const v3 = await withLease(["/a/*"], [...Array.from({ length: 3_000 }, (_, at) => `/a/${at}`), "/b"]);
  expect([await kv(v3, `GET /kv/leases/${ID}`), await json(v3, "/lease/timetolive")]).toEqual([601, 3]);
});

test("a user inspects and revokes a lease without an owner or keys", async () => {
  const v3 = await withLease([], []);
  const alice = await v3.login("alice");
  expect(await v3.post("/lease/timetolive", { ID: 1 }, alice)).toMatchObject({ grantedTTL: "60" });
  expect((await v3.api.send(`GET /kv/leases/${ID}`, undefined, "alice"))[0]).toBe(200);
  expect(await v3.post("/lease/revoke", { ID: 1 }, alice)).toMatchObject({ status: 200 });
});

/** Each request attaches `key`, and returns "allowed" or its error code. */
const ATTACHMENTS: [name: string, denial: number, send: (v3: V3Client, id: string) => Promise<unknown>][] = [
  ["PUT /kv/raw", 110, (v3, id) => kv(v3, `PUT /kv/raw/a/1?lease=${id}`)],
  ["POST /kv/txn", 110, (v3, id) => kv(v3, "POST /kv/txn", { writes: [set("/a/1", { lease: id })] })],
  ["Put", 3, (v3, id) => json(v3, "/kv/put", { key: "/a/1", lease: decimal(id) })],
  ["Txn", 3, (v3, id) => json(v3, "/kv/txn", { success: [put("/a/1", { lease: decimal(id) })] })],
  ["Lock", 3, (v3, id) => json(v3, "/lock/lock", { name: btoa("/a/l"), lease: decimal(id) })],
  ["Campaign", 3, (v3, id) => json(v3, "/election/campaign", { name: btoa("/a/e"), lease: decimal(id) })],
];

function decimal(id: string): string {
  return String(BigInt(`0x${id}`));
}

test.for(ATTACHMENTS.flatMap(([name, denial, send]) => CASES.map((row) => ({ name, denial, send, ...row }))))(
  "$name by a guest who may write $writes attaches a key to a lease with $keys: $isAllowed",
  async ({ denial, send, writes, keys, isAllowed }) => {
    const v3 = await withLease(writes, keys);
    const index = v3.api.server.etcdIndex;
    expect(await send(v3, ID)).toBe(isAllowed ? "allowed" : denial);
    expect(v3.api.server.etcdIndex > index).toBe(isAllowed);
  },
);

test("a guest who may write renews a lease without an owner or keys", async () => {
  const v3 = await withLease(["/a/*"], []);
  expect(await v3.post("/lease/keepalive", { ID: 1 })).toMatchObject({ result: { TTL: "60" } });
});

/** Starts a member whose guests may write /a/*, and grants a lease as a guest. */
async function withGuestLease(api: "v3" | "kv"): Promise<{ v3: V3Client; id: string }> {
  const v3 = await V3Client.start();
  await v3.api.enableAuth();
  await v3.setRole("guest", ["/*"], ["/a/*"]);
  if (api === "kv") return { v3, id: (await v3.api.send("POST /kv/leases", { ttl: 60 }))[1]["id"] as string };
  await v3.post("/lease/grant", { ID: 1, TTL: 60 });
  return { v3, id: ID };
}

test.for(REQUESTS)("%s by a guest is allowed for its own lease without keys", async ([, , send]) => {
  expect(await send((await withGuestLease("v3")).v3)).toBe("allowed");
});

describe.for(["v3", "kv"] as const)("a lease that a guest has granted through %s", (api) => {
  test.for(ATTACHMENTS)("takes its first key from %s, and is then revoked", async ([, , send]) => {
    const { v3, id } = await withGuestLease(api);
    expect(await send(v3, id)).toBe("allowed");
    expect(await v3.post("/lease/keepalive", { ID: decimal(id) })).toMatchObject({ result: { TTL: "60" } });
    expect(await kv(v3, `DELETE /kv/leases/${id}`)).toBe("allowed");
    expect(v3.api.server.leases.local.get(id, null)).toBeNull();
  });

  test("serves a user too, whose key then closes it to guests", async () => {
    const { v3, id } = await withGuestLease(api);
    const [alice, lease] = [await v3.login("alice"), decimal(id)];
    expect(await v3.post("/lease/timetolive", { ID: lease }, alice)).toMatchObject({ grantedTTL: "60" });
    expect(await v3.post("/kv/put", { key: "/alice/1", lease }, alice)).toMatchObject({ status: 200 });
    expect(await v3.post("/lease/keepalive", { ID: lease }, alice)).toMatchObject({ result: { TTL: "60" } });

    expect(await json(v3, "/kv/put", { key: "/a/1", lease })).toBe(3);
    expect(await kv(v3, `POST /kv/leases/${id}/renew`)).toBe(110);
    expect(await kv(v3, `DELETE /kv/leases/${id}`)).toBe(110);
    expect((await v3.api.send(`DELETE /kv/leases/${id}`, undefined, "alice"))[0]).toBe(200);
  });

  test("is listed and counted without an owner", async () => {
    const { v3 } = await withGuestLease(api);
    const listed = async (path: string) => (await v3.api.send(`GET ${path}`, undefined, "root"))[1]["leases"];
    expect(await listed("/kv/leases")).toEqual([expect.not.objectContaining({ owner: "" })]);
    expect(await listed("/ui/api/leases")).toMatchObject([{ owner: null }]);
    const [, { clients }] = await v3.api.send("GET /kv/top", undefined, "root");
    expect(clients).toContainEqual(expect.objectContaining({ kind: "guest", leases: 1 }));
  });
});

test("a guest lists no leases, and the console shows it no lease's remaining time", async () => {
  const v3 = await withLease([], ["/public/a"]);
  expect([await kv(v3, "GET /kv/leases"), await kv(v3, "GET /ui/api/leases")]).toEqual([110, 110]);
  expect(await json(v3, "/lease/leases")).toBe(3);
  const rowsFor = async (user?: string) =>
    (await v3.api.send("GET /ui/api/instances?key=/public", undefined, user))[1]["instances"];
  expect(await rowsFor()).toMatchObject([{ remaining: null }]);
  expect(await rowsFor("alice")).toMatchObject([{ remaining: expect.any(Number) }]);
});
