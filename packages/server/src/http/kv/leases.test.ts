import { setImmediate } from "node:timers/promises";
import { describe, expect, it, vi } from "vitest";
import { Authorizer } from "../../auth/authorizer.ts";
import { newTxnRequest } from "../../entries/txn/txn-request.ts";
import { TXN_KIND } from "../../entries/txn/txn-kind.ts";
import { PUT_REQUEST } from "../../entries/v3/key-messages.ts";
import { fenceWrite } from "../../propose/lease-fence.ts";
import { txnBody } from "./txn-body.ts";
import { set, TestApi } from "../../../test/support/http/api.ts";

const UNKNOWN = "0123456789abcdef";

describe("/kv/leases", () => {
  it("keeps keys for the TTL after a renewal, and at most 1.5 s longer", async () => {
    await using api = await TestApi.start();
    const id = await api.grant(3);
    await api.txn({ writes: [set("/a", { lease: id })] });
    await api.advance(2_900);
    expect(await api.send(`POST /kv/leases/${id}/renew`)).toEqual([200, { id, ttl: 3 }]);
    expect(api.server.etcdIndex).toBe(4);
    await api.advance(3_000);
    expect(api.server.peek("/1/a")).toBe("v");
    await api.advance(1_500);
    expect(await api.send("GET /v2/keys/a?wait=true&waitIndex=5")).toEqual([
      200,
      {
        action: "expire",
        node: { key: "/a", modifiedIndex: 5, createdIndex: 4 },
        prevNode: { key: "/a", value: "v", modifiedIndex: 4, createdIndex: 4 },
      },
    ]);
    expect(await api.send(`POST /kv/leases/${id}/renew`)).toMatchObject([404, { errorCode: 601, cause: id }]);
    expect(api.server.metrics().txns).toMatchObject({ granted: 1, renewed: 1, expired: 1 });
  });

  it("drains a mass expiry with extra ticks, which expire no other lease early", async () => {
    await using api = await TestApi.start();
    await api.grant(3);
    for (let n = 0; n < 64; n++) {
      const lease = await api.grant(1);
      await api.txn({ writes: Array.from({ length: 128 }, (_, i) => set(`/${n}/${i}`, { lease })) });
    }
    for (let ms = 0; ms < 3_000; ms += 10) await api.advance(10);
    expect(api.server.metrics().txns).toMatchObject({ expired: 64 });
    const { raftIndex } = api.server;
    for (let ms = 0; ms < 500; ms += 10) await api.advance(10);
    expect(api.server.raftIndex).toBe(raftIndex + 1);
  });

  it("shows and revokes a lease, whose keys a v2 write detaches", async () => {
    await using api = await TestApi.start();
    const lease = await api.grant(10);
    const binary = { op: "set", keyBase64: "L/8=", value: "", lease };
    await api.txn({ writes: [set("/b", { lease }), set("/a", { lease }), set("/c", { lease }), binary] });
    await api.send("PUT /v2/keys/c", "value=mine");
    expect(await api.txn({ reads: [{ key: "/a" }] })).toMatchObject([200, { reads: [{ lease }] }]);
    expect(await api.send(`GET /kv/leases/${lease}`)).toEqual([
      200,
      { id: lease, ttl: 10, remaining: 10, keys: ["/a", "/b"], keysBase64: ["L/8="] },
    ]);
    expect(await api.send("GET /kv/leases")).toEqual([
      200,
      { leases: [{ id: lease, ttl: 10, remaining: 10, keyCount: 3 }] },
    ]);
    expect(await api.send(`DELETE /kv/leases/${lease}`)).toEqual([200, { id: lease, index: 11 }]);
    expect(api.server.names("/1")).toEqual(["c"]);
    expect(await api.txn({ writes: [set("/d"), set("/e", { lease })] })).toMatchObject([
      404,
      { errorCode: 601, cause: lease, failed: { write: 1 } },
    ]);
  });

  it("batches concurrent renewals, each of which succeeds or fails on its own", async () => {
    await using api = await TestApi.start();
    const id = await api.grant(10);
    const { raftIndex } = api.server;
    const ids = Array.from({ length: 1_500 }, (_, i) => (i % 2 === 0 ? id : UNKNOWN));
    const replies = Promise.all(ids.map((each) => api.send(`POST /kv/leases/${each}/renew`)));
    await api.advance(10);
    expect((await replies).map(([status]) => status)).toEqual(ids.map((each) => (each === id ? 200 : 404)));
    expect(api.server.raftIndex).toBe(raftIndex + 2);
  });

  it("rejects bad input before it enters the raft log", async () => {
    await using api = await TestApi.start();
    const { raftIndex } = api.server;
    const cases: [string, object | undefined, number][] = [
      ["POST /kv/leases", {}, 209],
      ["POST /kv/leases", { ttl: 0 }, 209],
      ["POST /kv/leases", { ttl: 1.5 }, 209],
      ["POST /kv/leases", { ttl: 1, id: UNKNOWN }, 209],
      ["POST /kv/leases", { ttl: 86_401 }, 602],
      [`POST /kv/leases/${UNKNOWN}/renew`, { ttl: 5 }, 209],
      [`POST /kv/leases/${UNKNOWN}/renew?ttl=5`, undefined, 209],
      ["POST /kv/leases/xyz/renew", undefined, 601],
      ["DELETE /kv/leases/xyz", undefined, 601],
    ];
    for (const [line, body, errorCode] of cases)
      expect((await api.send(line, body))[1]).toMatchObject({ errorCode });
    expect(api.server.raftIndex).toBe(raftIndex);
  });

  it("lets only the owner and root use a lease", async () => {
    await using api = await TestApi.start();
    const ownerless = await api.grant(10);
    await api.txn({ writes: [set("/public/a", { lease: ownerless }), set("/secret", { lease: ownerless })] });
    await api.enableAuth();
    const [hers, roots] = [await api.grant(10, "alice"), await api.grant(10, "root")];
    const statusOf = async (line: string, user?: string): Promise<number> => {
      const reply = api.send(line, undefined, user);
      await api.advance(10);
      return (await reply)[0];
    };

    for (const line of ["GET /kv/leases/ID", "POST /kv/leases/ID/renew", "DELETE /kv/leases/ID"]) {
      expect(await statusOf(line.replace("ID", roots), "alice")).toBe(404);
      expect(await statusOf(line.replace("ID", hers))).toBe(404);
    }
    expect((await api.txn({ writes: [set("/alice/a", { lease: roots })] }, "alice"))[0]).toBe(404);
    expect((await api.txn({ writes: [set("/alice/a", { lease: hers })] }, "alice"))[0]).toBe(200);
    expect(await statusOf(`POST /kv/leases/${hers}/renew`, "alice")).toBe(200);
    expect(await statusOf("GET /kv/leases", "alice")).toBe(401);
    expect((await api.send("POST /kv/leases", { ttl: 10 }))[0]).toBe(401);

    // A guest cannot use a lease without an owner to refresh, list or delete protected keys.
    expect(await statusOf(`POST /kv/leases/${ownerless}/renew`)).toBe(401);
    expect(await statusOf(`GET /kv/leases/${ownerless}`)).toBe(404);
    expect((await api.send(`GET /kv/leases/${ownerless}`, undefined, "alice"))[1]["keys"]).toEqual([
      "/public/a",
    ]);
    expect(await statusOf(`DELETE /kv/leases/${ownerless}`)).toBe(401);

    api.lines.length = 0;
    for (const id of [roots, hers]) expect(await statusOf(`DELETE /kv/leases/${id}`, "root")).toBe(200);
    expect(api.lines).toEqual([": deleted"]);
  });

  it("lets a user share an ownerless lease only with keys that the user may write", async () => {
    await using api = await TestApi.start();
    const [taken, free] = [await api.grant(10), await api.grant(10)];
    await api.txn({ writes: [set("/secret", { lease: taken })] });
    await api.enableAuth();
    const attach = async (lease: string) =>
      (await api.txn({ writes: [set("/alice/a", { lease })] }, "alice"))[0];
    expect([await attach(taken), await attach(free), await attach(free), await attach(UNKNOWN)]).toEqual([
      401, 200, 200, 404,
    ]);
  });

  it("renews an appended key while the owner may append to its directory", async () => {
    await using api = await TestApi.start();
    await api.enableAuth();
    const role = { role: "producer", permissions: { kv: { write: ["/jobs"] } } };
    await api.send("PUT /v2/auth/roles/producer", role, "root");
    await api.send("PUT /v2/auth/users/alice", { user: "alice", grant: ["producer"] }, "root");
    const lease = await api.grant(10, "alice");
    await api.txn({ writes: [{ op: "append", key: "/jobs", value: "v", lease }] }, "alice");
    const renew = async () => (await api.send(`POST /kv/leases/${lease}/renew`, undefined, "alice"))[0];
    expect(await renew()).toBe(200);
    await api.send("PUT /v2/auth/users/alice", { user: "alice", revoke: ["producer"] }, "root");
    expect(await renew()).toBe(401);
  });

  it("never revokes a protected key that is attached concurrently", async () => {
    await using api = await TestApi.start();
    const leases = await Promise.all(Array.from({ length: 8 }, () => api.grant(60)));
    await api.enableAuth();
    for (const user of ["root", "alice"]) await api.grant(60, user); // caches the password
    const outcomes = new Set<string>();
    for (const [iterations, lease] of leases.entries()) {
      const revocation = api.send(`DELETE /kv/leases/${lease}`, undefined, "alice");
      for (let i = 0; i < iterations; i++) await setImmediate();
      const attach = async () => (await api.txn({ writes: [set("/secret", { lease })] }, "root"))[0];
      // The second write shows that a denied revocation leaves the lease usable.
      outcomes.add([await attach(), (await revocation)[0], await attach()].join(" "));
    }
    expect(outcomes).toEqual(new Set(["200 401 200", "404 200 404"]));
    expect(api.server.names("/2").toSorted()).toEqual(["enabled", "roles", "users"]);
  });

  it("rejects a key that is attached between the permission check and the revocation", async () => {
    await using api = await TestApi.start();
    const lease = await api.grant(60);
    await api.enableAuth();
    const txn = txnBody.parse({
      checks: [{ key: "/a", exists: false }],
      writes: [set("/a"), set("/b", { lease })],
    });
    let attached: unknown;
    await api.server.leases.revoke(
      lease,
      "",
      undefined,
      () => void (attached = api.server.txn.commit?.(txn)),
    );
    expect(await attached).toMatchObject({
      failure: { part: "write", position: 1, reason: "lease-not-found" },
    });
  });

  it("rejects a v3 put on a lease while a revocation has fenced it", async () => {
    await using api = await TestApi.start();
    const lease = await api.grant(60);
    const txn = {
      compare: [],
      success: [{ requestPut: { ...PUT_REQUEST.empty(), key: "/a", lease } }],
      failure: [],
    };
    await api.server.txn.commit?.({ checks: [], reads: [], writes: [fenceWrite("set", lease)] });

    await expect(api.server.v3.commit(txn, null)).rejects.toThrow("requested lease not found");

    await api.server.txn.commit?.({ checks: [], reads: [], writes: [fenceWrite("delete", lease)] });
    expect(await api.server.v3.commit(txn, null)).toMatchObject({ succeeded: true });
  });

  it("needs no memory budget for the fence of a revocation", () => {
    expect(TXN_KIND.isBudgeted(newTxnRequest({ writes: [fenceWrite("set", UNKNOWN)] }))).toBe(false);
  });
});

it("streams a lease's long keys in byte order", async () => {
  await using api = await TestApi.start();
  const lease = await api.grant(60);
  const keys = ["/a-b", "/a/b", "/a/c", "/b"].map((key) => key.padEnd(20_000, '"'));
  await api.txn({ writes: keys.toReversed().map((key) => set(key, { lease })) });

  expect(await api.send(`GET /kv/leases/${lease}`)).toMatchObject([200, { id: lease, keys }]);
});

it("checks each key of a transaction equally often, however many ownerless leases it names", async () => {
  await using api = await TestApi.start();
  const leases = await Promise.all(Array.from({ length: 10 }, () => api.grant(60)));
  await api.enableAuth();
  const checksPerKey = async (ids: string[]): Promise<number> => {
    using permits = vi.spyOn(Authorizer.prototype, "permits");
    const [status] = await api.txn(
      { writes: ids.map((lease) => set(`/alice/${lease}`, { lease })) },
      "alice",
    );
    expect(status).toBe(200);
    return permits.mock.calls.length / ids.length;
  };

  expect(await checksPerKey(leases)).toBe(await checksPerKey(leases.slice(0, 1)));
});
