import * as v from "valibot";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { instantClock } from "../../test/support/scripted-server.ts";
import { Client, TypedKey } from "../index.ts";
import type { StandardSchema } from "../index.ts";
import { startTestServer } from "../testing/index.ts";
import { Codec } from "../wire/codec.ts";
import { loadKey } from "./live-key.ts";

const Pair = z.strictObject({ a: z.int(), b: z.int() });

test.for<[string, StandardSchema, unknown]>([
  ["12", z.number(), 12],
  ["1.10", z.string(), "1.10"],
  ["1.10", v.string(), "1.10"],
  [".5", z.number(), 0.5],
  ["false", z.coerce.boolean(), false],
  ["True", z.boolean(), true],
  ["true", z.string(), "true"],
  ["", z.number().nullable(), null],
  ["", z.string(), ""],
  ["null", z.string().nullable(), "null"],
  ['"quoted"', z.string(), '"quoted"'],
  ["[1]", z.array(z.int()), [1]],
  ["[1]", z.string(), "[1]"],
  ["12345678901234567891", z.coerce.bigint(), 12345678901234567891n],
])("reads the stored text %j as its schema requires", async ([text, field, expected]) => {
  await using server = await startTestServer();
  await server.client.keys.set("/c/field", text);
  const schema = "_zod" in field ? z.object({ field }) : v.object({ field: field as v.GenericSchema });

  const { value } = await new TypedKey<unknown, unknown>(server.client, "/c", schema).get();

  expect(value).toEqual({ field: expected });
});

test("reads numbered keys as a list or a record, and __proto__ as a name", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await client.txn().set("/list/0", "1").set("/list/1", "2").set("/odd/__proto__/a", "1").commit();
  const read = async (key: string, schema: StandardSchema): Promise<unknown> =>
    (await new TypedKey(client, key, schema).get()).value;

  expect(await read("/list", z.array(z.string()))).toEqual(["1", "2"]);
  expect(await read("/list", z.record(z.string(), z.int()))).toEqual({ 0: 1, 1: 2 });
  expect(JSON.stringify(await read("/odd", z.unknown()))).toBe('{"__proto__":{"a":1}}');
});

test("reports the issue of the reading that has the right type, and cannot be checked or updated", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await client.txn().set("/c/port", "0").set("/c/name", "1").commit();
  const strict = new TypedKey(client, "/c", z.object({ name: z.string(), port: z.int().min(1, "too low") }));
  const loose = new TypedKey(client, "/c", z.unknown());
  const node = await loose.get();

  await expect(strict.get()).rejects.toThrow("read as an object: port: too low");
  expect(() => client.txn().check(node)).toThrow("contents of a directory");
  await expect(loose.update(() => 1)).rejects.toThrow("the key is a directory");
});

test("waits for the last step of an apply, and reports an interrupted one", async () => {
  await using server = await startTestServer();
  await using client = new Client({ endpoints: [server.url], clock: instantClock(3_500) });
  const writer = server.client;
  const key = new TypedKey(client, "/c", Pair);
  const step = (name: string, value: string, mark: string): Promise<{ index: number }> =>
    writer.request("POST", "/kv/txn", {
      json: {
        writes: [
          { op: "set", key: `/c/${name}`, value },
          { op: "set", key: "/c/_apply", value: mark },
        ],
      },
    }) as Promise<{ index: number }>;
  await writer.txn().set("/c/a", "1").set("/c/b", "1").commit();
  const [onChange, interrupted] = [vi.fn(), Promise.withResolvers<unknown>()];
  await using live = await key.live({ onChange, onError: interrupted.resolve });

  const { index } = await step("a", "2", "start");

  expect(String(await interrupted.promise)).toContain("kvctl apply has not finished");
  await expect(key.get()).rejects.toThrow("kvctl apply has not finished");
  await expect(key.live()).rejects.toThrow("kvctl apply has not finished");
  expect(live.value).toEqual({ a: 1, b: 1 });
  await step("b", "2", "");
  await live.atLeast(index);
  expect(onChange.mock.calls).toEqual([[{ a: 2, b: 2 }]]);
});

test("follows a key that changes between a file, a directory and nothing", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await using live = await new TypedKey(client, "/c", Pair.default({ a: 0, b: 0 })).live();
  const replace = (): ReturnType<Client["txn"]> => client.txn().delete("/c", { recursive: true });
  const seen = [];

  for (const txn of [
    replace().set("/c/a", "1").set("/c/b", "1"),
    replace().set("/c", '{"a":2,"b":2}'),
    replace().set("/c/a", "3").set("/c/b", "3"),
    replace(),
  ]) {
    await live.atLeast((await txn.commit()).index);
    seen.push(live.value.a);
  }

  expect(seen).toEqual([1, 2, 3, 0]);
});

test("does not return a read that overlapped an apply, even if that has since finished", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const write = (name: string, mark: string): Promise<unknown> =>
    client.request("POST", "/kv/txn", {
      json: {
        writes: [
          { op: "set", key: `/c/${name}`, value: "2" },
          { op: "set", key: "/c/_apply", value: mark },
        ],
      },
    });
  await client.txn().set("/c/a", "1").set("/c/b", "1").commit();
  await write("a", "start");
  const find = client.keys.find.bind(client.keys);
  vi.spyOn(client.keys, "find").mockImplementationOnce(async (key, options) => {
    await write("b", "");
    return find(key, options);
  });

  expect((await new TypedKey(client, "/c", Pair).get()).value).toEqual({ a: 2, b: 2 });
});

test("after a gap, drops a change that it has read and that the cache never saw", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const { etcdIndex } = await client.keys.set("/c/a", "1");
  const cached = { changes: [], isDirectory: true, isState: true, isStale: false };
  await client.keys.set("/c/b", "2");
  const state = await loadKey(
    { client, key: "/c", codec: new Codec(z.record(z.string(), z.int()), {}) },
    {},
    { ...cached, index: etcdIndex },
    { notify: vi.fn(), report: vi.fn(), signal: client.closed },
  );
  expect(state.value).toEqual({ a: 1, b: 2 });

  const afterGap = { ...cached, index: (await client.keys.delete("/c/b")).etcdIndex };

  expect([await state.apply(afterGap), state.value]).toEqual([true, { a: 1 }]);
  expect(await state.apply(afterGap)).toBe(false);
});

test("needs only read permission for the directory's contents", async () => {
  await using server = await startTestServer();
  const { auth } = server.client;
  await server.client.txn().set("/c/a", "1").set("/c/b", "2").commit();
  await auth.createRole("app", { read: ["/c/*"], write: [] });
  await auth.createUser("app", { password: "p", roles: ["app"] });
  await auth.createUser("root", { password: "p", roles: ["root"] });
  await auth.enable();
  await using client = new Client({
    endpoints: [server.url],
    credentials: { username: "app", password: "p" },
  });
  const key = new TypedKey(client, "/c", Pair);

  await using live = await key.live();

  expect([live.value, (await key.get()).value]).toEqual([
    { a: 1, b: 2 },
    { a: 1, b: 2 },
  ]);
});
