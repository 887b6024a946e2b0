import { compareText } from "@kv/shared/byte-strings";
import { describe, expect, it, onTestFinished } from "vitest";
import { newRequest } from "../../entries/v2/request.ts";
import { brief, StreamReader } from "../../../test/support/streams.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { withCors } from "../middleware/cors.ts";
import { listenKv } from "../../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../../http/src/engine/node/node.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { Fixture } from "../../../test/support/http/local-reads.ts";

const numbered = (count: number): string[] =>
  Array.from({ length: count }, (_, i) => `/d/${(i * 7_919) % count}`);

describe("GET /kv/list", () => {
  it("lists depth first in byte order, without hidden keys", async () => {
    const fixture = new Fixture(["/d/a-b", "/d/a/b", "/d/_h", "/e"]);
    expect(await fixture.lines("/kv/list/d?recursive=true&limit=2")).toEqual([
      { index: 4 },
      { key: "/d/a", dir: true, modifiedIndex: 2, createdIndex: 2 },
      { key: "/d/a/b", value: "v", modifiedIndex: 2, createdIndex: 2 },
      { end: true, more: true },
    ]);
    expect(await fixture.keys("/kv/list/d/?recursive=true&after=/d/a/b")).toEqual(["/d/a-b"]);
    expect(await fixture.keys("/kv/list")).toEqual(["/d", "/e"]);
    expect(fixture.barriers).toBe(3);
  });

  it("lists a file with a binary key, and needs no barrier if stale", async () => {
    const fixture = new Fixture(["/\udcff"]);
    expect(await fixture.lines("/kv/list/%ff?stale=true&values=false&limit=1")).toEqual([
      { index: 1 },
      { keyBase64: "L/8=", modifiedIndex: 1, createdIndex: 1 },
      { end: true, more: false },
    ]);
    expect(fixture.barriers).toBe(0);
  });

  it.each([true, false])("pages through a large directory (recursive: %s)", async (recursive) => {
    const files = numbered(9_000).map((key, i) =>
      i % 50 === 0 ? `${key}/x/😀` : i % 7 === 0 ? `${key}\uffff` : key,
    );
    const fixture = new Fixture([...files, ...Array.from({ length: 700 }, (_, i) => `/d/_${i}`), "/d/z"]);
    const all = (await fixture.keys(`/kv/list/d?recursive=${recursive}`)).map(String);
    expect(all).toHaveLength(recursive ? 9_361 : 9_001);
    expect(all).toEqual(
      all.toSorted((a, b) => compareText(a.replaceAll("/", "\0"), b.replaceAll("/", "\0"))),
    );
    for (const at of [0, 1, 2, 4_500, all.length - 4, all.length - 2, all.length - 1]) {
      const url = `/kv/list/d?recursive=${recursive}&limit=3&after=${encodeURIComponent(all[at] ?? "")}`;
      const lines = await fixture.lines(url);
      expect(lines.slice(1, -1).map(({ key }) => key)).toEqual(all.slice(at + 1, at + 4));
      expect(lines.at(-1)).toEqual({ end: true, more: at + 4 < all.length });
    }
  });

  it("stays at its index while writes continue", async () => {
    const fixture = new Fixture(numbered(5_000));
    const body = await fixture.open("/kv/list/d");
    const first = await body.next();
    fixture.set("/1/d/999", "changed");
    fixture.server.store.delete("/1/d", { dir: true, recursive: true });
    const text = first.value + (await bodyOf({ status: 200, headers: [], body }));
    expect(text.match(/"value":"v"/g)).toHaveLength(5_000);
    expect(fixture.metrics.streams.listings).toBe(0);
  });

  it("streams a page whose values are large", async () => {
    const fixture = new Fixture(numbered(2_000));
    fixture.set("/1/d/1", "v".repeat(300_000));
    const text = await bodyOf({ status: 200, headers: [], body: await fixture.open("/kv/list/d?limit=3") });
    expect(text.match(/\/d\/\d+/g)).toEqual(["/d/0", "/d/1", "/d/10"]);
  });

  it("shares a completely read listing among permitted readers with the same options", async () => {
    const fixture = new Fixture([...numbered(2_000), "/d/sub/é"]);
    fixture.allowGuests(["/d*"]);
    const abandoned = await fixture.open("/kv/list/d");
    await abandoned.next();
    await abandoned.return?.();
    expect(await fixture.lines("/kv/list/d")).toEqual(await fixture.lines("/kv/list/d"));
    await expect(fixture.open("/kv/list/d")).rejects.toThrow("is not a stream");
    expect(await fixture.keys("/kv/list/d?recursive=true")).toHaveLength(2_002);
    expect(await fixture.keys("/kv/list/d?after=/d/0")).toHaveLength(2_000);
    expect(await fixture.keys("/kv/list/d?limit=1500")).toHaveLength(1_500);
    expect((await fixture.lines("/kv/list/d?values=false"))[1]).not.toHaveProperty("value");
    const headers = { authorization: `Basic ${btoa("nobody:wrong")}` };
    expect(await fixture.handler(fakeRequest("GET", "/kv/list/d", { headers }))).toMatchObject({
      status: 401,
    });
  });

  it.each(["a write", "a reload", "a TTL", "its size"])(
    "does not share a listing because of %s",
    async (cause) => {
      const fixture = new Fixture(numbered(2_000));
      const expiration = cause === "a TTL" ? 10n ** 18n : null;
      const value = "v".repeat(cause === "its size" ? 9_000_000 : 1);
      fixture.server.store.set("/1/d/z", { dir: false, value, expiration, refresh: false });
      await fixture.lines("/kv/list/d");
      if (cause === "a write") fixture.set("/1/d/z");
      if (cause === "a reload") Object.assign(fixture.server, { reloadCount: 1 });
      const listing = await fixture.open("/kv/list/d");
      expect(fixture.metrics.streams.listings).toBe(1);
      await listing.return?.();
    },
  );

  it("serves other callers and service discovery while one caller's listings stall", async () => {
    const fixture = new Fixture(numbered(5_000));
    await Promise.all(Array.from({ length: 16 }, () => fixture.open("/kv/list/d")));
    await fixture.handler({ ...fakeRequest("GET", "/kv/list/d"), remote: { address: "127.0.0.2" } });
    for (const url of ["/kv/targets/d", "/v1/kv/d?recurse"]) await fixture.get(url);
    expect(fixture.metrics.streams).toMatchObject({ listings: 19, listingsWaiting: 0 });
    fixture.clock.advance(60_000); // cancels the unread listings
  });

  it("streams 16 large listings at a time, and cancels one that is unread for 60 s", async () => {
    const fixture = new Fixture([...numbered(2_000), "/small/a"]);
    const stalled = await Promise.all(Array.from({ length: 16 }, () => fixture.open("/kv/list/d")));
    const abandoned = new AbortController();
    const cancelled = fixture.open("/kv/list/d", abandoned.signal);
    const waiting = fixture.keys("/kv/list/d");
    expect(await fixture.keys("/kv/list/small")).toEqual(["/small/a"]);
    expect(await fixture.keys("/kv/list/d?limit=1")).toEqual(["/d/0"]);
    expect(fixture.metrics.streams).toMatchObject({ listings: 16, listingsWaiting: 2 });
    abandoned.abort();
    await expect(cancelled).rejects.toThrow("is not a stream");
    fixture.clock.advance(60_000);
    expect(await waiting).toHaveLength(2_000);
    await expect(stalled[0]?.next()).rejects.toThrow("60 s");
    expect(fixture.metrics.streams).toMatchObject({ listings: 0, listingsWaiting: 0 });
  });

  it.each([
    ["/d/a", false, true],
    ["/d/sub/a", false, false],
    ["/d/sub/a", true, true],
    ["/d/new/a", false, true],
    ["/d/new/_h", true, true],
    ["/d/sub/_h", true, false],
    ["/d/_h/a", false, false],
    ["/dd", true, false],
  ])("unchangedSince after a write to %s (recursive: %s) fails: %s", async (key, recursive, fails) => {
    const fixture = new Fixture(["/d/a", "/d/sub/a", key]);
    const [first] = await fixture.lines(`/kv/list/d?unchangedSince=2&recursive=${recursive}`);
    expect(first).toMatchObject(fails ? { errorCode: 603, cause: "changed at index 3" } : { index: 3 });
    expect(first?.["errorCode"]).toBe(fails ? 603 : undefined);
  });

  it("fails unchangedSince if the directory is gone or the history cannot tell", async () => {
    const fixture = new Fixture(["/a/b/c", "/e/f", ...numbered(1_001)]);
    fixture.server.store.delete("/1/a", { dir: true, recursive: true });
    for (const query of ["a/b?unchangedSince=1000", "e?unchangedSince=2", "e?unchangedSince=9999&stale=true"])
      expect(await fixture.lines(`/kv/list/${query}`)).toMatchObject([{ errorCode: 603 }]);
    expect(fixture.barriers).toBe(3);
  });
});

describe("requests for streams and listings", () => {
  it.each([
    ["/kv/list/missing", 100],
    ["/kv/list/a/../b", 209],
    ["/kv/list/a?limit=0", 209],
    ["/kv/list/a?after=name", 209],
    ["/kv/watch", 209],
    ["/kv/watch?key=/../2", 209],
    ["/kv/watch?key=/a&waitIndex=1", 209],
    [`/kv/watch?${"key=/a&".repeat(65)}`, 602],
  ])("rejects %.40s with error %i", async (url, errorCode) => {
    expect(await new Fixture().lines(url)).toMatchObject([{ errorCode }]);
  });

  it("need the read permission for every key", async () => {
    const fixture = new Fixture(["/open/a", "/exact/a"]);
    fixture.allowGuests(["/open/*", "/exact"]);
    for (const url of [
      "watch?key=/open&key=/other",
      "watch?key=/exact&recursive=true",
      "list/exact?recursive=true",
      "list",
    ])
      expect(await fixture.lines(`/kv/${url}`)).toMatchObject([{ errorCode: 110 }]);
    expect(await fixture.keys("/kv/list/open?recursive=true")).toEqual(["/open/a"]);
  });

  it("may carry Last-Event-ID from an allowed origin", async () => {
    const { headers } = await withCors(new Fixture().handler, ["*"])(fakeRequest("OPTIONS", "/kv/watch"));
    expect(headers).toContainEqual(["Access-Control-Allow-Headers", "last-event-id"]);
  });

  it("close a stream after its permission was revoked", async () => {
    const fixture = new Fixture();
    const reader = new StreamReader(await fixture.open("/kv/watch?key=/a"));
    await reader.until("progress");
    fixture.allowGuests([]);
    fixture.clock.advance(5_000);
    expect((await reader.next()).data).toEqual({ reason: "unauthorized" });
  });

  it.each([
    ["kv", listenKv],
    ["node", listenNode],
  ])("are served by the %s engine until shutdown", async (_, listen) => {
    await using server = await startedServer();
    const shutdown = new AbortController();
    const handler = checkedHandler(server, { shutdown: shutdown.signal });
    const listener = await listen(handler, { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger });
    onTestFinished(() => listener.close());
    await server.do(newRequest("PUT", "/1/a"));
    const { etcdIndex: index, clusterId } = server;
    const headers = { "Last-Event-ID": `${clusterId}-${index - 1}` };
    const response = await fetch(`${listener.url}/kv/watch?key=/a&from=9999`, { headers });
    expect(response.headers.get("content-type")).toBe("text/event-stream");
    const reader = new StreamReader(response.body!);
    expect(brief(await reader.next())).toBe(`changes ${clusterId}-${index} /a`);
    expect(await (await fetch(`${listener.url}/kv/list/`)).text()).toContain('{"key":"/a","value":""');
    shutdown.abort();
    expect((await reader.until("closed")).at(-1)?.data).toEqual({ reason: "stopping" });
    expect((await reader.next()).event).toBe("end");
  });
});
