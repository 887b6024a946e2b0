import { describe, expect, it } from "vitest";
import { Client } from "../client.ts";
import { ScriptedServer, collect, cut, json } from "../../test/support/scripted-server.ts";
import { startTestServer } from "../testing/index.ts";

describe("Client.txn", () => {
  it("applies all writes if the checks hold, and none otherwise", async () => {
    await using server = await startTestServer();
    await using client = new Client({ endpoints: [server.url], prefix: "/app" });
    const { node } = await client.keys.set("/jobs/7", "new");
    const move = client.txn().check({ key: "/done/8", exists: false }).check(node).get("/jobs/7");
    move.delete("/jobs/7").delete("/missing").append("/done", "ok", { ttl: 60 });

    const first = await move.commit();
    expect(first).toMatchObject({
      ok: true,
      failedCheck: null,
      index: node.modifiedIndex + 2,
      reads: [node],
    });
    expect(first.writes).toEqual([
      { key: "/jobs/7", modifiedIndex: node.modifiedIndex + 1 },
      { key: "/missing", modifiedIndex: null },
      { key: expect.stringMatching(/^\/done\/\d{20}$/), modifiedIndex: first.index },
    ]);
    expect(await move.commit()).toEqual({
      ok: false,
      failedCheck: 1,
      index: first.index,
      reads: [null],
      writes: [],
    });
    expect(await collect(server.client.keys.list("/app/done"))).toMatchObject([
      { value: "ok", expiration: expect.any(String) },
    ]);
  });

  it.each([{ prevExist: false }, { prevValue: "a" }, { prevIndex: 1 }])(
    "rejects the v2 condition %o",
    async (condition) => {
      await using client = new Client({ endpoints: ["http://kv.invalid"] });
      expect(() => client.txn().set("/a", "1", { ttl: 60, ...condition })).toThrow("does not support prev");
      expect(() => client.txn().delete("/a", { recursive: false, ...condition })).toThrow(
        "does not support prev",
      );
      expect(() => client.txn().check({ key: "/a", exists: true, ...condition })).toThrow(
        "does not support prev",
      );
    },
  );

  it("throws if a write is rejected or a limit is exceeded", async () => {
    await using server = await startTestServer();
    const { client } = server;
    await client.keys.mkdir("/dir");
    await expect(client.txn().set("/a", "1").set("/dir", "2").commit()).rejects.toMatchObject({
      errorCode: 102,
    });
    const tooMany = Array.from({ length: 129 }, (_, i) => `/k${i}`);
    await expect(client.keys.getMany(tooMany)).rejects.toMatchObject({
      errorCode: 602,
      outcomeUnknown: false,
    });
    expect(() => client.txn().check({ key: "/a", value: undefined })).toThrow("a check needs");
    expect(await client.keys.getMany(["/a", "/dir"])).toMatchObject([null, { dir: true }]);
  });

  it("preserves keys and values that are not UTF-8", async () => {
    await using server = await startTestServer();
    const { client } = server;
    // A stray byte, valid sequences of each length, an encoded surrogate, an overlong form and a truncation.
    const bytes = Buffer.concat([
      Buffer.of(0xff),
      Buffer.from("\ufeffaé漢😀"),
      Buffer.from("eda080c080e282", "hex"),
    ]);
    await client.txn().set("/bin/\udcfe", bytes).commit();
    const [node] = await collect(client.keys.list("/bin"));
    const value = "\udcff\ufeffaé漢😀\udced\udca0\udc80\udcc0\udc80\udce2\udc82";
    expect(node).toMatchObject({ key: "/bin/\udcfe", value });
    await client.keys.set("/copy", value);
    expect((await client.txn().check({ key: "/copy", value: bytes }).commit()).ok).toBe(true);
  });

  it("resends a transaction with a lost response only if it has no writes", async () => {
    await using server = await ScriptedServer.start(cut, cut, json({ index: 3, reads: [null], writes: [] }));
    await using client = new Client({ endpoints: [server.url] });
    await expect(client.txn().set("/a", "1").commit()).rejects.toMatchObject({ outcomeUnknown: true });
    expect(server.seen).toHaveLength(1);
    expect(await client.keys.getMany(["/a"])).toEqual([null]);
  });
});
