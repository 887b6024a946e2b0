import { describe, expect, test } from "vitest";
import { ScriptedServer, collect, json, setEvent, text } from "../../test/support/scripted-server.ts";
import { Cache, Client, Queue, tryLock } from "../index.ts";
import type { Node } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const E_CONFIG = expect.objectContaining({ code: "E_CONFIG" });
const NO_KV_API = text("404 page not found\n", 404);

const keysOf = (nodes: readonly Node[] | null): string[] => (nodes ?? []).map(({ key }) => key);

describe("names that start with _", () => {
  test("are listed unless the call passes hidden: false, and never by /v2", async () => {
    await using server = await startTestServer();
    const { client } = server;
    await client.txn().set("/d/_a/b", "1").set("/d/c", "2").commit();
    await using visible = await Cache.open(client, "/d", { hidden: false });
    await using all = await Cache.open(client, "/d");

    const { index } = await client.txn().set("/d/_e", "3").set("/d/f", "4").commit();
    await Promise.all([visible.atLeast(index), all.atLeast(index)]);

    expect([...all.files.keys()]).toEqual(["/d/_a/b", "/d/c", "/d/_e", "/d/f"]);
    expect([...visible.files.keys()]).toEqual(["/d/c", "/d/f"]);
    expect(keysOf((await client.keys.get("/d")).node.nodes)).toEqual(["/d/_a", "/d/_e", "/d/c", "/d/f"]);
    expect(keysOf((await client.keys.get("/d", { hidden: false })).node.nodes)).toEqual(["/d/c", "/d/f"]);
    expect(await (await fetch(`${server.url}/v2/keys/d?recursive=true`)).text()).not.toContain("_");
  });

  test("are in every page of a large directory, without kvctl's marks", async () => {
    await using server = await startTestServer();
    await using client = new Client({ endpoints: [server.url], allowUnlistedKeys: true });
    const expected = Array.from(
      { length: 1_200 },
      (_, at) => `/d/${at % 2 === 0 ? "_" : ""}k${at}`,
    ).toSorted();
    const written = [...expected, "/d/_apply", "/d/_kvctl-import", "/d/_kvctl-undo"];
    while (written.length > 0) {
      const txn = client.txn();
      for (const key of written.splice(0, 128)) txn.set(key, "");
      await txn.commit();
    }

    const listed: string[] = [];
    for (let hasMore = true; hasMore;) {
      const page = client.keys.list("/d", { after: listed.at(-1), limit: listed.length < 5 ? 1 : 50 });
      listed.push(...keysOf(await collect(page)));
      hasMore = page.more;
    }

    expect(listed).toEqual(expected);
    expect(await collect(client.keys.list("/d", { hidden: false }))).toHaveLength(600);
  });

  test("count as a change between two pages", async () => {
    await using server = await startTestServer();
    const { keys } = server.client;
    await keys.set("/d/_a", "1");
    const options = { recursive: true, unchangedSince: (await keys.set("/d/b", "1")).etcdIndex };
    await keys.set("/d/_a", "2");

    await expect(collect(keys.list("/d", options))).rejects.toMatchObject({ errorCode: 603 });
    expect(keysOf(await collect(keys.list("/d", { ...options, hidden: false })))).toEqual(["/d/b"]);
  });

  test("are listed only for a user who may read the directory's contents", async () => {
    await using server = await startTestServer();
    const { keys, auth } = server.client;
    await keys.set("/d/_secret", "1");
    await auth.setPassword("root", "root");
    for (const [name, read] of Object.entries({ exact: ["/d"], all: ["/d", "/d/*"] })) {
      await auth.createRole(name, { read, write: [] });
      await auth.createUser(name, { password: name, roles: [name] });
    }
    await auth.enable();
    const listAs = async (username: string): Promise<string[]> => {
      await using client = new Client({
        endpoints: [server.url],
        credentials: { username, password: username },
      });
      return keysOf(await collect(client.keys.list("/d")));
    };

    expect([await listAs("exact"), await listAs("all")]).toEqual([[], ["/d/_secret"]]);
  });

  test("are ignored by locks and queues", async () => {
    await using server = await startTestServer();
    const { client } = server;
    await client.txn().set("/lock/_note", "1").set("/queue/items/_note", "1").commit();
    const queue = new Queue(client, "/queue", { ttl: 60 });
    await queue.put("job");

    await using held = await tryLock(client, "/lock", { ttl: 60 });
    await using item = await queue.take();

    expect([held !== null, item.value]).toEqual([true, "job"]);
  });

  test("are written to a server that cannot list them only with allowUnlistedKeys", async () => {
    await using server = await ScriptedServer.start(json(setEvent("/d/_a", "1", 7)));
    server.routes.set("/kv/", NO_KV_API);
    await using client = new Client({ endpoints: [server.url] });
    await using allowing = new Client({ endpoints: [server.url], allowUnlistedKeys: true });

    await expect(client.keys.set("/d/_a", "1")).rejects.toEqual(E_CONFIG);
    await expect(client.keys.createInOrder("_d", "1")).rejects.toEqual(E_CONFIG);
    await expect(client.txn().set("/_d/a", "1").commit()).rejects.toEqual(E_CONFIG);
    await allowing.keys.set("/d/_a", "1");

    expect(server.lines).toEqual(["PUT /v2/keys/d/_a"]);
  });

  test("must not be those of kvctl's marks", async () => {
    await using server = await startTestServer();

    await expect(server.client.keys.set("/d/_apply", "1")).rejects.toEqual(E_CONFIG);
  });
});

test("a read fails if the server may have replaced bytes, unless the call accepts that", async () => {
  await using server = await ScriptedServer.start(json(setEvent("/a", "\ufffd", 7)));
  server.routes.set("/kv/", NO_KV_API);
  await using client = new Client({ endpoints: [server.url] });

  await expect(client.keys.find("/a")).rejects.toMatchObject({ errorCode: 605 });
  await expect(client.watch("/a").next()).rejects.toMatchObject({ errorCode: 605 });
  expect((await client.keys.get("/a", { preserveBytes: false })).node.value).toBe("\ufffd");
});

test("every form of get returns the exact bytes, whether they are in a name or in a value", async () => {
  await using server = await startTestServer();
  const { keys } = server.client;

  for (const [directory, name, value] of [
    ["/name", "\udcff", "text"],
    ["/value", "text", "\udcff"],
  ] as const) {
    const file = { key: `${directory}/${name}`, value };
    await keys.set(file.key, value);
    for (const hidden of [false, true])
      for (const recursive of [false, true]) {
        expect((await keys.get(file.key, { hidden, recursive })).node).toMatchObject(file);
        expect((await keys.get(directory, { hidden, recursive })).node.nodes).toMatchObject([file]);
      }
  }
});

test("a large listing does not depend on the options of earlier listings", async () => {
  await using server = await startTestServer();
  for (let batch = 0; batch < 10; batch++) {
    const txn = server.client.txn().set(`/d/_hidden${batch}`, "v").set(`/d/nested/${batch}`, "v");
    for (let at = 0; at < 120; at++) txn.set(`/d/${batch}-${at}`, "v");
    await txn.commit();
  }
  const list = async (query: string) => (await fetch(`${server.url}/kv/list/d?${query}`)).text();
  const flags = ["recursive", "hidden", "values", "self"];

  for (let bits = 0; bits < 2 ** flags.length; bits++) {
    const query = flags.map((flag, at) => `${flag}=${(bits & (1 << at)) !== 0}`).join("&");
    // The server caches a whole listing for all users, but never a page.
    const uncached = await list(`${query}&limit=2000`);
    expect(uncached).toContain('"more":false');
    expect(await list(query), query).toBe(uncached);
  }
});
