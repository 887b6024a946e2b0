import { describe, expect, it } from "vitest";
import { set, TestApi } from "../../../test/support/http/api.ts";

const many = (count: number, item: (key: string) => object): object[] =>
  Array.from({ length: count }, (_, i) => item(`/k${i}`));

describe("POST /kv/txn", () => {
  it("applies writes at consecutive indexes and reads the state before them", async () => {
    await using api = await TestApi.start();
    await api.txn({ writes: [set("/jobs/7", { value: "todo" })] });
    const reply = await api.txn({
      checks: [
        { key: "/jobs/7", value: "todo", modifiedIndex: 4, createdIndex: 4 },
        { key: "/done", exists: false },
      ],
      reads: [{ key: "/jobs/7" }, { key: "/jobs" }, { key: "/done/7" }],
      writes: [
        { op: "delete", key: "/jobs/7" },
        { op: "delete", key: "/missing" },
        set("/done/7", { ttl: 60 }),
        { op: "append", key: "/log", value: "" },
      ],
    });
    expect(reply).toEqual([
      200,
      {
        index: 7,
        reads: [
          { key: "/jobs/7", value: "todo", modifiedIndex: 4, createdIndex: 4 },
          { key: "/jobs", dir: true, modifiedIndex: 4, createdIndex: 4 },
          null,
        ],
        writes: [
          { key: "/jobs/7", modifiedIndex: 5 },
          { key: "/missing" },
          { key: "/done/7", modifiedIndex: 6 },
          { key: "/log/00000000000000000007", modifiedIndex: 7 },
        ],
      },
    ]);
    expect(await api.send("GET /v2/keys/done/7")).toMatchObject([200, { node: { value: "v", ttl: 60 } }]);
  });

  it("changes nothing if a check or a write fails", async () => {
    await using api = await TestApi.start();
    await api.txn({ writes: [set("/file")] });
    const checks = [
      { key: "/file", exists: true },
      { key: "/file", modifiedIndex: 3 },
    ];
    expect(await api.txn({ checks, reads: [{ key: "/a" }], writes: [set("/a")] })).toEqual([
      412,
      {
        errorCode: 101,
        message: "Compare failed",
        cause: "/file",
        index: 4,
        failed: { check: 1 },
        reads: [null],
      },
    ]);
    expect(await api.txn({ writes: [set("/a"), set("/file/b")] })).toMatchObject([
      400,
      { errorCode: 104, cause: "/file", failed: { write: 1 } },
    ]);
    expect(await api.txn({ writes: [{ op: "delete", key: "/", recursive: true }] })).toMatchObject([
      400,
      { errorCode: 107 },
    ]);
    expect(api.server.etcdIndex).toBe(4);
    expect(api.server.metrics().txns).toMatchObject({ committed: 1, rejected: 3 });
  });

  it("round-trips binary keys and large values", async () => {
    await using api = await TestApi.start();
    const binary = { keyBase64: "L/8=", valueBase64: "/gA=" };
    const large = { key: "/large", value: "é\n".repeat(100_000) };
    await api.txn({ writes: [binary, large].map((node) => ({ op: "set", ...node })) });
    const reads = [{ keyBase64: binary.keyBase64 }, { key: "/large" }];
    expect(await api.txn({ checks: [binary], reads })).toMatchObject([200, { reads: [binary, large] }]);
  });

  it("rejects bad input before it enters the raft log", async () => {
    await using api = await TestApi.start();
    const { raftIndex } = api.server;
    const cases: [object | string, number, string][] = [
      ["{", 209, "not valid JSON"],
      [{ else: [] }, 209, "unknown field else"],
      [{ writes: [set("/a", { recursive: true })] }, 209, "unknown field writes[0].recursive"],
      [{ writes: [{ op: "set", key: "/a" }] }, 209, "expected value"],
      [{ writes: [{ op: "grant", key: "/a" }] }, 209, "writes[0].op"],
      [{ checks: [{ key: "/a" }], writes: [set("/a")] }, 209, "checks[0]: expected exists"],
      [{ writes: [set("/../2/users/root")] }, 209, ". or .."],
      [{ writes: [set("/a", { ttl: 0 })] }, 209, "writes[0].ttl"],
      [{ writes: [set("/a", { lease: "1" })] }, 209, "16 lower-case hex digits"],
      [{ writes: [set("/a", { ttl: 1, lease: "0".repeat(16) })] }, 209, "not both"],
      [{ writes: [set("/a"), set("/a/b")] }, 209, "/a/b overlaps an earlier write"],
      [{ writes: [set("/a", { ttl: 2 ** 31 })] }, 602, "ttl of a key"],
      [{ writes: many(129, set) }, 602, "128 writes"],
      [{ reads: many(129, (key) => ({ key })) }, 602, "128 reads"],
      [{ checks: many(129, (key) => ({ key, exists: true })) }, 602, "128 checks"],
      [{ writes: many(9, (key) => ({ op: "delete", key, recursive: true })) }, 602, "8 recursive deletes"],
      [{ writes: [set("/a", { value: "x".repeat(2 ** 20) })] }, 602, "1048576 bytes"],
      [{ writes: many(20, (key) => set(key + "/a".repeat(900))) }, 602, "paths of all levels"],
    ];
    for (const [body, errorCode, cause] of cases)
      expect((await api.txn(body))[1]).toMatchObject({ errorCode, cause: expect.stringContaining(cause) });
    expect(await api.send("POST /kv/txn?stale=true", { writes: [set("/a")] })).toMatchObject([
      400,
      { errorCode: 209 },
    ]);
    expect(api.server.raftIndex).toBe(raftIndex);
    expect((await api.txn({ writes: many(128, set) }))[0]).toBe(200);
  });

  it("serves only read-only transactions at feature level 0", async () => {
    await using api = await TestApi.start(0);
    await api.send("PUT /v2/keys/a", "value=1");
    expect(await api.txn({ reads: [{ key: "/a" }] })).toMatchObject([
      200,
      { reads: [{ value: "1" }], writes: [] },
    ]);
    const { raftIndex } = api.server;
    expect(await api.txn({ writes: [set("/a")] })).toMatchObject([409, { errorCode: 600 }]);
    expect(await api.send("POST /kv/leases", { ttl: 5 })).toMatchObject([409, { errorCode: 600 }]);
    expect(await api.send(`POST /kv/leases/${"0".repeat(16)}/renew`)).toMatchObject([
      409,
      { errorCode: 600 },
    ]);
    expect(api.server.raftIndex).toBe(raftIndex);
  });

  it("requires a permission for every check, read and write", async () => {
    await using api = await TestApi.start();
    await api.enableAuth();
    const { etcdIndex } = api.server;
    const own = set("/alice/a");
    for (const body of [
      { checks: [{ key: "/secret", exists: true }], writes: [own] },
      { reads: [{ key: "/alice/a" }, { key: "/secret" }] },
      { writes: [own, set("/public/a")] },
      { writes: [own, { op: "delete", key: "/exact", recursive: true }] },
    ])
      expect(await api.txn(body, "alice")).toMatchObject([401, { errorCode: 110 }]);
    expect((await api.txn({ writes: [own] }))[0]).toBe(401);
    expect(api.server.etcdIndex).toBe(etcdIndex);
    const allowed = { reads: [{ key: "/public/a" }], writes: [own, { op: "delete", key: "/exact" }] };
    expect((await api.txn(allowed, "alice"))[0]).toBe(200);
  });
});
