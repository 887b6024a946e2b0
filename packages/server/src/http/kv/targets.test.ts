import { expect, test } from "vitest";
import { bodyOf, headerOf } from "../../../test/support/http/fake-request.ts";
import { Fixture } from "../../../test/support/http/local-reads.ts";

async function targets(
  fixture: Fixture,
  path: string,
): Promise<{ groups: { targets: string[] }[]; skipped: number }> {
  const response = await fixture.get(`/kv/targets${path}`);
  expect([response.status, headerOf(response, "Content-Type")]).toEqual([200, "application/json"]);
  return {
    groups: JSON.parse(await bodyOf(response)),
    skipped: Number(headerOf(response, "X-Kv-Skipped-Values")),
  };
}

test("labels each target with its key and its parent's name, and omits hidden keys", async () => {
  const fixture = new Fixture();
  for (const key of ["/s/web/1", "/s/2", "/s/_hidden", "/s2/3"]) fixture.set(`/1${key}`, "host:80");
  expect((await targets(fixture, "/s")).groups).toEqual([
    { targets: ["host:80"], labels: { __meta_kv_key: "/s/2", __meta_kv_parent: "s" } },
    { targets: ["host:80"], labels: { __meta_kv_key: "/s/web/1", __meta_kv_parent: "web" } },
  ]);
});

test("skips and counts values that are not host:port", async () => {
  const fixture = new Fixture();
  const valid = ["10.0.0.1:80", "[::1]:65535", "a-b.example_c:9100\n"];
  const invalid = [
    "",
    "host",
    "http://a:80",
    "a:80/x",
    "a:0",
    "a:65536",
    "::1:80",
    "[x]:80",
    "a b:80",
    '{"a":1}',
    "a:1\nb:2",
  ];
  for (const [i, value] of [...valid, ...invalid].entries()) fixture.set(`/1/s/${i}`, value);
  const { groups, skipped } = await targets(fixture, "/s");
  expect(groups.flatMap((group) => group.targets)).toEqual(valid.map((value) => value.trim()));
  expect(skipped).toBe(invalid.length);
});

test("returns an empty list for a missing directory, and 5xx during an outage", async () => {
  const fixture = new Fixture(["/file"]);
  for (const path of ["/missing", "/file/below"])
    expect(await targets(fixture, path)).toEqual({ groups: [], skipped: 0 });
  fixture.outage = "no-leader";
  expect((await fixture.get("/kv/targets/missing")).status).toBe(500);
  expect((await fixture.get("/kv/targets/missing?stale=true")).status).toBe(200);
});

test("lists and counts a large directory at one index", async () => {
  const fixture = new Fixture();
  for (let i = 0; i < 5_000; i++) fixture.set(`/1/s/${i}`, i % 5 === 0 ? "down" : "host:80");
  const pending = targets(fixture, "/s");
  while (fixture.metrics.streams.listings === 0) await new Promise(setImmediate);
  fixture.server.store.delete("/1/s", { dir: true, recursive: true });
  const { groups, skipped } = await pending;
  expect([groups.length, skipped, fixture.metrics.streams.listings]).toEqual([4_000, 1_000, 0]);
});
