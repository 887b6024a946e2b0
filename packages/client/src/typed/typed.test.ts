import { EventEmitter, on, once } from "node:events";
import * as v from "valibot";
import { describe, expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { TypedDirectory, TypedKey } from "../index.ts";
import type { StandardSchema } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const ZOD = z.object({ port: z.number(), host: z.string().default("localhost") });
const VALIBOT = v.object({ port: v.number(), host: v.optional(v.string(), "localhost") });

interface Address {
  port: number;
  host: string;
}

/** Returns the options of `live`, and a function that waits for their next call. */
function listeners() {
  const emitter = new EventEmitter();
  const calls = on(emitter, "call");
  const emit = (value: unknown): void => void emitter.emit("call", value);
  const next = async (): Promise<unknown> => (await calls.next()).value?.[0];
  return { options: { onChange: emit, onError: emit }, next };
}

function invalid(key: string, reason: string): unknown {
  const message = expect.stringContaining(`invalid value for ${key}: ${reason}`);
  return expect.objectContaining({ code: "E_INVALID_VALUE", key, message });
}

test("infers the input and output types from zod and valibot", async () => {
  await using server = await startTestServer();
  type Expected = TypedKey<{ port: number; host?: string | undefined }, Address>;

  expectTypeOf(new TypedKey(server.client, "/a", ZOD)).toEqualTypeOf<Expected>();
  expectTypeOf(new TypedDirectory(server.client, "/a", VALIBOT).at("b")).toEqualTypeOf<Expected>();
  // @ts-expect-error -- the port must be a number
  await expect(new TypedKey(server.client, "/a", ZOD).set({ port: "80" })).rejects.toThrow("port");
});

describe.each<[string, StandardSchema<unknown, Address>]>([
  ["zod", ZOD],
  ["valibot", VALIBOT],
])("%s", (_name, schema) => {
  test("stores the input, and returns the output with the node's fields", async () => {
    await using server = await startTestServer();
    const address = new TypedKey(server.client, "a/", schema);
    expect(await address.find()).toBeNull();

    const written = await address.set({ port: 80 }, { ttl: 60 });

    expect(written).toMatchObject({ key: "/a", value: { port: 80, host: "localhost" }, ttl: 60 });
    expect(await address.get()).toMatchObject({ value: written.value, modifiedIndex: written.modifiedIndex });
    expect((await server.client.keys.get("/a")).node.value).toBe('{"port":80}');
    await expect(address.set({ port: 81 }, { prevIndex: 1 })).rejects.toMatchObject({ errorCode: 101 });
  });

  test("rejects a write that readers would reject, and stores nothing", async () => {
    await using server = await startTestServer();
    const address = new TypedKey(server.client, "/a", schema);

    await expect(address.set({ port: "80" })).rejects.toEqual(invalid("/a", "port: "));
    await expect(address.set({ port: Infinity })).rejects.toEqual(invalid("/a", "port: "));
    await expect(address.set({ port: 1n })).rejects.toEqual(invalid("/a", "not serializable"));
    await expect(address.set(undefined)).rejects.toEqual(invalid("/a", "not serializable"));
    expect(await server.client.keys.find("/a")).toBeNull();
  });

  test("names the key of an invalid stored value", async () => {
    await using server = await startTestServer();
    const { client } = server;
    await client.keys.set("/d/text", "secret");
    await client.keys.set("/d/empty", "{}");

    await expect(new TypedKey(client, "/d/text", schema).get()).rejects.toMatchObject({
      message: "invalid value for /d/text: not JSON",
    });
    await expect(new TypedKey(client, "/d/empty", schema).find()).rejects.toEqual(
      invalid("/d/empty", "port: "),
    );
    await expect(new TypedKey(client, "/d", schema).get()).rejects.toEqual(invalid("/d", "the key is a dir"));
  });

  test("continues a watch after an invalid value", async () => {
    await using server = await startTestServer();
    const { keys } = server.client;
    const from = (await keys.mkdir("/d/sub")).node.modifiedIndex;
    await keys.set("/d/a", "{");
    await keys.set("/d/a", '{"port":1}');
    await keys.setDir("/d/a");
    await keys.delete("/d", { recursive: true });

    const seen = [];
    for await (const event of new TypedDirectory(server.client, "/d", schema).watch({ from })) {
      if (seen.push(event) === 4) break;
    }

    expect(seen).toMatchObject([
      { type: "invalid", key: "/d/a", modifiedIndex: from + 1, error: invalid("/d/a", "not JSON") },
      { type: "value", key: "/d/a", value: { port: 1, host: "localhost" } },
      { type: "deleted", key: "/d/a" },
      { type: "deleted", key: "/d" },
    ]);
  });

  test("keeps the last valid live value", async () => {
    await using server = await startTestServer();
    const address = new TypedKey(server.client, "/a", schema);
    const { options, next } = listeners();
    await expect(address.live()).rejects.toEqual(invalid("/a", "the key does not exist"));
    await address.set({ port: 1 });
    await using live = await address.live(options);

    await server.client.keys.set("/a", "[]");
    expect(await next()).toEqual(invalid("/a", ""));
    await server.client.keys.delete("/a");
    expect(await next()).toEqual(invalid("/a", "the key does not exist"));
    expect(live.value.port).toBe(1);

    await address.set({ port: 2 });
    expect(await next()).toEqual({ port: 2, host: "localhost" });
    expect(live.value.port).toBe(2);
  });

  test("lists and follows the valid files of a directory, and reports the others", async () => {
    await using server = await startTestServer();
    const directory = new TypedDirectory(server.client, "/d", schema);
    const { options, next } = listeners();
    expect(await directory.list()).toEqual({ nodes: [], errors: [] });
    await directory.at("z").set({ port: 1 });
    await directory.at("sub/a").set({ port: 2 });
    await server.client.keys.set("/d/bad", "");

    expect(await directory.list()).toMatchObject({
      nodes: [{ key: "/d/sub/a" }, { key: "/d/z", value: { port: 1 } }],
      errors: [invalid("/d/bad", "not JSON")],
    });
    await using live = await directory.live(options);
    expect(await next()).toEqual(invalid("/d/bad", "not JSON"));
    expect(live.value.size).toBe(2);
    await server.client.keys.delete("/d/sub", { recursive: true });
    await next();
    expect([...live.value.keys()]).toEqual(["/d/z"]);
  });
});

test("uses the schema's default while a live key is missing", async () => {
  await using server = await startTestServer();
  const level = new TypedKey(server.client, "/level", z.string().default("info"), { format: "text" });
  const { options, next } = listeners();
  await using live = await level.live(options);
  expect(live.value).toBe("info");

  await server.client.keys.set("/level", "debug");
  await server.client.keys.delete("/level");

  expect([await next(), await next()]).toEqual(["debug", "info"]);
});

test("applies live changes in order if an earlier one takes longer to validate", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const slow = Promise.withResolvers<boolean>();
  const schema = z.number().refine(async (n) => n !== 1 || slow.promise);
  const { options, next } = listeners();
  await client.keys.set("/n", "0");
  await using live = await new TypedKey(client, "/n", schema).live(options);

  await client.keys.set("/n", "1");
  const { node } = await client.keys.set("/n", "2");
  for (let i = 0; i < 10; i++) await client.keys.get(node.key); // Lets the watch receive both changes.
  slow.resolve(true);

  expect([await next(), await next(), live.value]).toEqual([1, 2, 2]);
});

test("atLeast waits until the value is validated", async () => {
  await using server = await startTestServer();
  const [started, slow] = [Promise.withResolvers<void>(), Promise.withResolvers<boolean>()];
  const schema = z.number().refine(async (n) => n === 0 || (started.resolve(), slow.promise));
  await server.client.keys.set("/n", "0");
  await using live = await new TypedKey(server.client, "/n", schema).live();
  const { etcdIndex } = await server.client.keys.set("/n", "1");
  await started.promise;

  const value = live.atLeast(etcdIndex).then(() => live.value);
  await expect(live.atLeast(etcdIndex, { signal: AbortSignal.abort("enough") })).rejects.toBe("enough");
  slow.resolve(true);

  expect(await value).toBe(1);
});

test("treats an exception in a transform as an invalid value", async () => {
  await using server = await startTestServer();
  const schema = v.pipe(
    v.string(),
    v.transform((text) => new URL(text)),
  );
  await server.client.keys.set("/url", "no url");

  const url = new TypedKey(server.client, "/url", schema, { format: "text" });

  await expect(url.get()).rejects.toEqual(invalid("/url", "Invalid URL"));
});

test("reports a permanent error of a live value, but not its closing", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const key = new TypedKey(client, "/a", z.number().optional());
  const onError = vi.fn();
  await (await key.live({ onError })).close();
  const denied = Promise.withResolvers<never>();
  vi.spyOn(client, "feed").mockImplementation(async function* () {
    yield { type: "state", state: { type: "state", node: null, etcdIndex: 1 }, suspectedGap: null };
    return denied.promise;
  });
  const live = await key.live({ onError });

  denied.reject("denied");
  await once(live.stopped, "abort");
  await live.close();

  expect(onError.mock.calls).toEqual([["denied"]]);
});

test("rejects a schema that is not a Standard Schema, an unknown format and an empty name", async () => {
  await using server = await startTestServer();
  const { client } = server;

  expect(() => new TypedKey(client, "/a", {} as never)).toThrow("must be a Standard Schema");
  expect(() => new TypedKey(client, "/a", ZOD, { format: "yaml" as never })).toThrow("format must be");
  expect(() => new TypedDirectory(client, "/a", ZOD).at("/")).toThrow("does not name a file");
});
