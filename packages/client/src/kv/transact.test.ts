import { expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { collect } from "../../test/support/scripted-server.ts";
import { Cache, Client, TypedDirectory, TypedKey, lock } from "../index.ts";
import type { Transaction, Txn } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const valueOf = async (client: Client, key: string): Promise<string | null | undefined> =>
  (await client.keys.find(key))?.node.value;

test("concurrent transfers keep the total, and no run sees another total", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const accounts = new TypedDirectory(client, "/accounts", z.int());
  const [a, b] = [accounts.at("a"), accounts.at("b")];
  await client.txn().set(a, 100).set(b, 0).commit();
  const totals = new Set<number>();

  const transfer = async (txn: Transaction): Promise<number> => {
    const from = (await txn.find(a))!.value;
    const to = (await txn.find(b))!.value;
    totals.add(from + to);
    txn.set(a, from - 1).set(b, to + 1);
    return to;
  };
  const results = await Promise.all(Array.from({ length: 8 }, () => client.transact(transfer)));

  expectTypeOf(results).toEqualTypeOf<number[]>();
  expect(results.toSorted((x, y) => x - y)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  expect([...totals]).toEqual([100]);
  expect((await a.get()).value).toBe(92);
});

test("runs again if a key that was missing is created", async () => {
  await using server = await startTestServer();
  const { client } = server;

  await client.transact(async (txn) => {
    const node = await txn.find("/a");
    if (node === null) await client.keys.set("/a", "other");
    txn.set("/copy", node?.value ?? "missing");
  });

  expect(await valueOf(client, "/copy")).toBe("other");
});

test.for(["returns", "throws"])("discards a run that catches a conflict and %s", async (end) => {
  await using server = await startTestServer();
  const { client } = server;
  await client.txn().set("/a", "1").set("/b", "1").commit();

  const pair = await client.transact(async (txn) => {
    const a = await txn.find("/a");
    if (a?.value === "1") await client.txn().set("/a", "2").set("/b", "2").commit();
    const b = await txn.find("/b").catch(() => null);
    if (b === null && end === "throws") throw new Error("inconsistent");
    return [a?.value, b?.value];
  });

  expect(pair).toEqual(["2", "2"]);
});

test("concurrent and repeated reads share one request, and a read-only function needs no commit", async () => {
  await using server = await startTestServer();
  const onRequest = vi.fn();
  await using client = new Client({ endpoints: [server.url], onRequest });

  await client.transact(async (txn) => [
    await Promise.all([txn.find("/a"), txn.find("/b")]),
    await txn.find("a"),
  ]);

  expect(onRequest).toHaveBeenCalledOnce();
});

test("writes nothing if the function throws or the signal aborts", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const controller = new AbortController();

  const throwing = client.transact((txn) => Promise.reject(txn.set("/a", "1") && "failed"));
  await expect(throwing).rejects.toBe("failed");
  const aborted = client.transact(
    (txn) => {
      txn.set("/a", "1");
      controller.abort("enough");
    },
    { signal: controller.signal },
  );

  await expect(aborted).rejects.toBe("enough");
  expect(await client.keys.find("/a")).toBeNull();
});

test("fails without another run if its lock is lost, even if it only reads", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const held = await lock(client, "/lock", { ttl: 60 });
  const run = vi.fn(async (txn: Transaction) =>
    txn.check(held.check).set("/n", `${(await txn.find("/n"))?.value}`),
  );
  await client.transact(run);
  await held.release();

  const failure = { code: "E_CHECK_FAILED", key: held.key };
  await expect(client.transact(run)).rejects.toMatchObject(failure);
  await expect(client.transact((txn) => txn.check(held.check))).rejects.toMatchObject(failure);
  expect(run).toHaveBeenCalledTimes(2);
});

test.for(["ttl", "lease"])(
  "removes the %s of a key that it has read only if the write says so",
  async (kind) => {
    await using server = await startTestServer();
    const { client } = server;
    await client.keys.set(
      "/a",
      "1",
      kind === "ttl" ? { ttl: 60 } : { lease: await client.lease({ ttl: 60 }) },
    );
    const rewrite = (options: { ttl?: null }): Promise<unknown> =>
      client.transact(async (txn) => txn.set("a", `${(await txn.find("/a"))?.value}1`, options));

    await expect(rewrite({})).rejects.toMatchObject({ code: "E_HAS_EXPIRY" });
    await rewrite({ ttl: null });

    expect((await client.keys.get("/a")).node).toMatchObject({ value: "11", ttl: null });
  },
);

function readOwnWrite(txn: Transaction): Promise<unknown> {
  txn.delete("/d", { recursive: true });
  return txn.find("/d/a");
}

test("rejects what it cannot check or would not send", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await client.keys.set("/d/a", "1");

  await expect(client.transact((txn) => txn.find("/d"))).rejects.toThrow("is a directory");
  await expect(client.transact(readOwnWrite)).rejects.toThrow("after writing it");
  await expect(client.transact((txn) => txn.set("/b", "").commit())).rejects.toThrow("transact commits");
  await expect(client.transact((txn) => txn.set("/b", "").get("/d/a"))).rejects.toThrow("txn.find");
  const escaped = await client.transact((txn) => txn);
  expect(() => escaped.set("/b", "")).toThrow("already returned");
  expect(await client.keys.find("/b")).toBeNull();
});

test("a view writes a typed key at that key's own path, and only if the key's view is inside it", async () => {
  await using server = await startTestServer();
  const views = ["/a", "/ab", "/a/b", "/a/bc", "/b"];

  for (const outer of views) {
    for (const inner of views) {
      const typed = new TypedKey(server.client.at(inner), "/key", z.string());
      const writing = server.client.at(outer).transact((txn) => void txn.set(typed, outer));
      const code = await writing.catch((error: { code: string }) => error.code);
      const isInside = inner === outer || inner.startsWith(`${outer}/`);
      const isWritten = (await typed.find())?.value === outer;
      expect([code, isWritten]).toEqual(isInside ? [undefined, true] : ["E_CONFIG", false]);
    }
  }
});

test("reads, writes and deletes the typed keys of a client below its prefix", async () => {
  await using server = await startTestServer();
  await using tenant = new Client({ endpoints: [server.url], prefix: "/tenant" });
  const [from, to] = [new TypedKey(tenant, "/from", z.int()), new TypedKey(tenant, "/to", z.int())];
  await from.set(7);

  await server.client.transact(async (txn) => txn.set(to, (await txn.find(from))!.value).delete(from));

  expect([await from.find(), await valueOf(server.client, "/tenant/to")]).toEqual([null, "7"]);
});

test("a check accepts the result of every read, and fails after a change", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const { keys } = client;
  const typed = new TypedKey(client, "/d/a", z.int());
  await typed.set(1);
  await using cache = await Cache.open(client, "/d");
  const file = cache.files.get("/d/a")!;
  const txns = [
    client.txn().check(await keys.get("/d/a")),
    client.txn().check("/d/a", await keys.find("/d/a")),
    client.txn().check((await collect(keys.list("/d")))[0]!),
    client.txn().check(await typed.get()),
    client.txn().check(typed, await typed.find()),
    client.txn().check("/d/a", file),
    client.txn().check({ key: "/d/a", file }),
    client.txn().check("/d/b", await keys.find("/d/b")),
    client.txn().check("/d/b", cache.files.get("/d/b")),
  ];
  const outcomes = async (): Promise<Set<boolean>> =>
    new Set(await Promise.all(txns.map(async (txn: Txn) => (await txn.commit()).ok)));

  expect(await outcomes()).toEqual(new Set([true]));
  await client.txn().set(typed, 1).set("/d/b", "").commit();
  expect(await outcomes()).toEqual(new Set([false]));

  const directory = await keys.get("/d");
  expect(() => client.txn().check(directory)).toThrow("contents of a directory");
  expect(() => client.txn().check(directory.node)).toThrow("contents of a directory");
  expect(() => client.txn().check(null as never)).toThrow("pass the key first");
  expect(() => client.txn().check("/d/a", cache.get("/d/a") as never)).toThrow("result of a read");
});
