import { describe, expect, test } from "vitest";
import { Client } from "../client.ts";
import { ScriptedServer, json, setEvent, text } from "../../test/support/scripted-server.ts";

const FORM = "application/x-www-form-urlencoded";

/** Runs `call` against a server that accepts everything, and returns the requests it received. */
async function requestsOf(call: (client: Client) => Promise<unknown>): Promise<ScriptedServer["seen"]> {
  await using server = await ScriptedServer.start(json(setEvent("/a", "v", 7)));
  await using client = new Client({ endpoints: [server.url] });
  await call(client);
  return server.seen;
}

describe("requests", () => {
  test.each<[string, (client: Client) => Promise<unknown>, string, string]>([
    ["get", (c) => c.keys.get("/a"), "GET /v2/keys/a?quorum=true", ""],
    ["get the root", (c) => c.keys.get("/"), "GET /v2/keys/?quorum=true", ""],
    ["get the root by no name", (c) => c.keys.get(""), "GET /v2/keys/?quorum=true", ""],
    [
      "get with options, also false ones",
      (c) => c.keys.get("a b", { recursive: true, sorted: true, quorum: false }),
      "GET /v2/keys/a%20b?quorum=false&recursive=true&sorted=true",
      "",
    ],
    ["set", (c) => c.keys.set("/a", "v w&x"), "PUT /v2/keys/a", "value=v+w%26x"],
    ["set empty", (c) => c.keys.set("/a", ""), "PUT /v2/keys/a", "value="],
    ["set bytes", (c) => c.keys.set("/a", Uint8Array.of(0, 255)), "PUT /v2/keys/a", "value=%00%FF"],
    ["set with a TTL", (c) => c.keys.set("/a", "v", { ttl: 1 }), "PUT /v2/keys/a", "ttl=1&value=v"],
    ["set with a null TTL", (c) => c.keys.set("/a", "v", { ttl: null }), "PUT /v2/keys/a", "value=v"],
    ["create", (c) => c.keys.create("/a", "v"), "PUT /v2/keys/a?prevExist=false", "value=v"],
    [
      "create in order",
      (c) => c.keys.createInOrder("/q", "v", { ttl: 5 }),
      "POST /v2/keys/q",
      "ttl=5&value=v",
    ],
    [
      "create a directory in order",
      (c) => c.keys.createInOrder("/q", "", { dir: true, ttl: 5 }),
      "POST /v2/keys/q?dir=true",
      "ttl=5",
    ],
    ["update", (c) => c.keys.update("/a", "v", { ttl: 9 }), "PUT /v2/keys/a?prevExist=true", "ttl=9&value=v"],
    ["refresh", (c) => c.keys.refresh("/a", 30), "PUT /v2/keys/a?prevExist=true", "refresh=true&ttl=30"],
    [
      "compare and swap",
      (c) => c.keys.compareAndSwap("/a", "new", { prevValue: "old one", prevIndex: 3, ttl: null }),
      "PUT /v2/keys/a?prevIndex=3&prevValue=old+one",
      "value=new",
    ],
    [
      "compare a value that is too long for a URL",
      (c) => c.keys.compareAndSwap("/a", "new", { prevValue: "<".repeat(1_000), ttl: null }),
      "PUT /v2/keys/a",
      `prevValue=${"%3C".repeat(1_000)}&value=new`,
    ],
    ["delete", (c) => c.keys.delete("/a"), "DELETE /v2/keys/a", ""],
    [
      "delete a tree",
      (c) => c.keys.delete("/d", { recursive: true }),
      "DELETE /v2/keys/d?recursive=true",
      "",
    ],
    [
      "compare and delete",
      (c) => c.keys.compareAndDelete("/a", { prevIndex: 4 }),
      "DELETE /v2/keys/a?prevIndex=4",
      "",
    ],
    [
      "delete with conditions",
      (c) => c.keys.delete("/a", { prevValue: "v", prevIndex: 4 }),
      "DELETE /v2/keys/a?prevIndex=4&prevValue=v",
      "",
    ],
    [
      "make a directory",
      (c) => c.keys.mkdir("/d", { ttl: 9 }),
      "PUT /v2/keys/d?dir=true&prevExist=false",
      "ttl=9",
    ],
    ["set a directory", (c) => c.keys.setDir("/d"), "PUT /v2/keys/d?dir=true", ""],
    [
      "update a directory",
      (c) => c.keys.updateDir("/d", { ttl: null }),
      "PUT /v2/keys/d?dir=true&prevExist=true",
      "",
    ],
  ])("encodes %s", async (_name, call, line, body) => {
    const [request] = await requestsOf(call);

    expect(`${request?.method} ${request?.url}`).toBe(line);
    expect(request?.body).toBe(body);
    if (body !== "") expect(request?.contentType).toBe(FORM);
  });

  test.each<[string, (client: Client) => Promise<unknown>]>([
    ["index 0", (c) => c.keys.compareAndSwap("/a", "v", { prevIndex: 0 })],
    ["an index that is null", (c) => c.keys.compareAndDelete("/a", { prevIndex: JSON.parse("null") })],
    ["an empty value", (c) => c.keys.compareAndDelete("/a", { prevValue: "" })],
    ["a value that is an object", (c) => c.keys.compareAndDelete("/a", { prevValue: JSON.parse("{}") })],
    ["a value that is undefined", (c) => c.keys.compareAndDelete("/a", { prevValue: JSON.parse("{}").none })],
    ["nothing", (c) => c.keys.compareAndSwap("/a", "v", JSON.parse("{}"))],
  ])("rejects a comparison with %s, which the server would treat as unconditional", async (_name, call) => {
    await using server = await ScriptedServer.start(json({}));
    await using client = new Client({ endpoints: [server.url] });

    await expect(call(client)).rejects.toMatchObject({ code: "E_CONFIG" });
    expect(server.seen).toEqual([]);
  });
});

test.each(["{}", '{"color":"red"}', "[1,2]", "null"])(
  "rejects the parsed JSON value %s instead of writing an empty value",
  async (written) => {
    await using server = await ScriptedServer.start(json({}));
    await using client = new Client({ endpoints: [server.url] });

    await expect(client.keys.set("/a", JSON.parse(written))).rejects.toMatchObject({ code: "E_CONFIG" });
    await expect(client.keys.createInOrder("/a", JSON.parse(written))).rejects.toMatchObject({
      code: "E_CONFIG",
    });
    expect(server.seen).toEqual([]);
  },
);

describe("responses", () => {
  test("defaults missing node fields to null, false, zero or the empty key", async () => {
    await using server = await ScriptedServer.start(json({ action: "get", node: { dir: true } }, 200, 3));
    await using client = new Client({ endpoints: [server.url] });

    expect(await client.keys.get("/")).toEqual({
      action: "get",
      node: {
        key: "",
        value: null,
        dir: true,
        ttl: null,
        expiration: null,
        nodes: null,
        createdIndex: 0,
        modifiedIndex: 0,
      },
      prevNode: null,
      etcdIndex: 3,
    });
  });

  test("decodes nested directories, TTLs and prevNode", async () => {
    const leaf = {
      key: "/d/e/f",
      value: "",
      modifiedIndex: 5,
      createdIndex: 5,
      ttl: 9,
      expiration: "2026-01-02T03:04:05.5Z",
    };
    const inner = { key: "/d/e", dir: true, nodes: [leaf], modifiedIndex: 4, createdIndex: 4 };
    const node = { key: "/d", dir: true, nodes: [inner], modifiedIndex: 4, createdIndex: 4 };
    await using server = await ScriptedServer.start(json({ action: "get", node, prevNode: leaf }));
    await using client = new Client({ endpoints: [server.url] });

    const result = await client.keys.get("/d", { recursive: true });

    expect(result.node.nodes?.[0]?.nodes?.[0]).toEqual({ ...leaf, dir: false, nodes: null });
    expect(result.prevNode?.expiration).toBe("2026-01-02T03:04:05.5Z");
  });
});

test("find returns null for a missing key", async () => {
  const missing = json({ errorCode: 100, message: "Key not found", cause: "/a", index: 12 }, 404, 12);
  await using server = await ScriptedServer.start(missing, json(setEvent("/a", "v", 7)));
  await using client = new Client({ endpoints: [server.url] });

  expect(await client.keys.find("/a")).toBeNull();
  expect((await client.keys.find("/a"))?.node.value).toBe("v");
});

test.each([undefined, null, Uint32Array.of(1_000), new DataView(new ArrayBuffer(1))])(
  "rejects the value %s instead of coercing it",
  async (value) => {
    await using server = await ScriptedServer.start(json(setEvent("/a", "", 7)));
    await using client = new Client({ endpoints: [server.url] });
    const missing = value as unknown as string;

    for (const call of [client.keys.set("/a", missing), client.keys.createInOrder("/a", missing)]) {
      await expect(call).rejects.toMatchObject({ code: "E_CONFIG", key: "/a" });
    }
    expect(server.lines).toEqual([]);
  },
);

test("includes the key in toString() and leaves the message unchanged", async () => {
  const refused = json({ errorCode: 110, message: "Not allowed", cause: "", index: 0 }, 401);
  await using server = await ScriptedServer.start(refused, text("busy", 500));
  await using client = new Client({ endpoints: [server.url], rounds: 1 });

  for (const message of ["Not allowed", /answered status 500/]) {
    const error: unknown = await client.keys.get("/config/a").catch((reason: unknown) => reason);
    expect(error).toMatchObject({ key: "/config/a", message: expect.stringMatching(message) });
    expect(String(error)).toContain("(/config/a)");
  }
});

test("confines requests to the prefix and strips it from responses", async () => {
  const at = { modifiedIndex: 7, createdIndex: 7 };
  const nodes = [{ key: "/services/web/a", value: "1", ...at }];
  const root = json({ action: "get", node: { key: "/services/web", dir: true, nodes, ...at } });
  const above = json({ action: "delete", node: { key: "/services", dir: true, ...at } });
  await using server = await ScriptedServer.start(root, above);
  await using client = new Client({ endpoints: [server.url], prefix: "services/web/" });

  const { node } = await client.keys.get("/", { recursive: true });
  const { value: event } = await client.watch("/a", { from: 7 }).next();

  expect(node).toMatchObject({ key: "", nodes: [{ key: "/a", value: "1" }] });
  expect(event).toMatchObject({ type: "event", action: "delete", node: { key: "" } });
  expect(server.lines).toEqual([
    "GET /v2/keys/services/web/?quorum=true&recursive=true",
    "GET /v2/keys/services/web/a?wait=true&waitIndex=7",
  ]);
});
