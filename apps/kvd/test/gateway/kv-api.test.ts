// Tests the /kv/ API of `kvd --gateway` against a real etcd 3.

import { Client, lock } from "@kv/client";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startEtcd, TestGateway } from "../../../../testing/harness/gateway.ts";
import { getJson, put } from "../../../../testing/harness/keys.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";

const LEASE = "0123456789abcdef";
const hasEtcd = isInstalled("etcd", ["--version"]) && isInstalled("etcdctl", ["version"]);

describe.skipIf(!hasEtcd)("the /kv/ API of a gateway", () => {
  const stack = new AsyncDisposableStack();
  let etcdUrl = "";
  let url = "";

  beforeAll(async () => {
    etcdUrl = stack.use((await startEtcd())[0]!).clientUrl;
    url = (await stack.use(await TestGateway.at([etcdUrl])).start()).clientUrl;
  });
  afterAll(() => stack.disposeAsync());

  const v3 = (...words: string[]): Promise<string> =>
    outputOf("etcdctl", ["--endpoints", etcdUrl, ...words], { ETCDCTL_API: "3" });
  const post = (path: string, body: object): Promise<Response> =>
    fetch(`${url}${path}`, { method: "POST", body: JSON.stringify(body) });

  test("lists only the routes that it serves, and suggests one for a key", async () => {
    const listed = await (await fetch(`${url}/kv/`)).text();
    expect([listed.includes("/kv/raw/{key}"), listed.includes("/kv/level")]).toEqual([true, false]);
    expect(await (await fetch(`${url}/kv/config/color`)).text()).toContain("/kv/raw/config/color");
  });

  test("streams the changes of one revision as one event", async () => {
    for (const name of ["a", "b", "c"]) await put(url, `/group/${name}`, "v");
    const response = await fetch(`${url}/kv/watch?key=/group&recursive=true`);
    await v3("del", "--prefix", "/group/");
    let text = "";
    for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      if (text.includes("event: changes") && text.endsWith("\n\n")) break;
    }
    const { events } = JSON.parse(/event: changes\ndata: (.*)/.exec(text)?.[1] ?? "") as {
      events: { action: string; node: { key: string } }[];
    };

    expect(events.map(({ action, node }) => `${action} ${node.key}`)).toEqual([
      "delete /group/a",
      "delete /group/b",
      "delete /group/c",
    ]);
  });

  test("concurrent lock holders keep their keys, although names can differ from createdIndex", async () => {
    await using client = new Client({ endpoints: [url] });
    const hold = async (): Promise<boolean> => {
      await using held = await lock(client, "/lock", { ttl: 60 });
      return (await client.txn().check(held.check).commit()).ok;
    };

    expect(await Promise.all(Array.from({ length: 8 }, hold))).toEqual(Array(8).fill(true));
  });

  test("lists and reads a v3 write, also if the latest revision is outside its keys", async () => {
    await v3("put", "/read/a", "1");
    await v3("put", "unrelated", "2");

    expect(await (await fetch(`${url}/kv/list/read`)).text()).toMatch(
      /"key":"\/read\/a","value":"1".*\n{"end":true/,
    );
    const read = await post("/kv/txn", {
      checks: [{ key: "/read/a", value: "1" }],
      reads: [{ key: "/read/a" }],
    });
    expect(await read.json()).toMatchObject({ reads: [{ key: "/read/a", value: "1" }], writes: [] });
  });

  test("returns error 605 for leases", async () => {
    const responses = [
      await post("/kv/txn", { writes: [{ op: "set", key: "/a", value: "1", lease: LEASE }] }),
      await fetch(`${url}/kv/raw/a?lease=${LEASE}`, { method: "PUT", body: "1" }),
      await post("/kv/leases", { ttl: 10 }),
    ];

    for (const response of responses)
      expect([response.status, await response.json()]).toMatchObject([501, { errorCode: 605 }]);
    expect(await getJson(`${url}/kv/features`)).toEqual({
      level: 0,
      features: ["watch", "list", "txn", "raw", "targets", "history", "hidden", "unclaimed", "txn-write"],
    });
  });

  test.each([
    ["--max-request-bytes", 1_800_000, 1],
    ["--max-request-bytes", 3_000_000, 1],
    ["--max-txn-ops", 1, 200],
  ])("rejects a raw write above etcd's %s (%i bytes, depth %i)", async (flag, bytes, depth) => {
    const key = `${url}/kv/raw${"/over".repeat(depth)}`;

    const response = await fetch(key, { method: "PUT", body: "x".repeat(bytes) });

    expect(response.status).toBe(413);
    expect(await response.json()).toMatchObject({ errorCode: 602, cause: expect.stringContaining(flag) });
    expect((await fetch(key)).status).toBe(404);
  });

  test("serves raw values and Prometheus targets", async () => {
    const key = `${url}/kv/raw/web/a`;
    const create = { method: "PUT", body: "10.0.0.1:80", headers: { "if-none-match": "*" } };

    expect((await fetch(`${key}?ttl=600`, create)).status).toBe(201);
    expect((await fetch(key, create)).status).toBe(412);
    expect(await (await fetch(key)).text()).toBe("10.0.0.1:80");
    expect(await getJson(`${url}/kv/targets/web`)).toMatchObject([{ targets: ["10.0.0.1:80"] }]);
    expect((await fetch(key, { method: "DELETE" })).status).toBe(204);
  });
});
