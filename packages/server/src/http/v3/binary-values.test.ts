// Binary values on a member: which requests leave them as bytes, and what they count in a quota.

import { expect, test } from "vitest";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const binary = (length: number, fill = "a") => "\xff".padEnd(length, fill);

test("the v3 API, quotas, usage reports and listings without values leave a value as bytes", async () => {
  const v3 = await V3Client.start();
  const value = binary(500_000);
  await v3.post("/kv/txn", {
    success: [put("/q/a", { value: binary(500_000, "b") }), put("/q/b", { value })],
  });
  const first = v3.api.server.v3.keys.get("/q/a")!;
  await v3.api.send("PUT /kv/quotas/bytes/q", { limit: 1 });

  const compare = [{ key: "/q/b", target: "VALUE", value }];
  const txn = await v3.post("/kv/txn", { compare, success: [put("/q/a", { value, prev_kv: true })] });
  const read = await v3.post("/kv/range", { key: "/q/", range_end: "/q0", sort_target: "VALUE" });
  const [usageStatus] = await v3.api.send("GET /kv/usage/q");
  const listing = await bodyOf(await v3.handler(fakeRequest("GET", "/kv/list/q?values=false")));

  expect([txn.succeeded, usageStatus, listing]).toEqual([true, 200, expect.stringContaining("/q/b")]);
  expect(read.kvs.map((kv: { value: string }) => kv.value === btoa(value))).toEqual([true, true]);
  const kvs = [first, v3.api.server.v3.keys.get("/q/a"), v3.api.server.v3.keys.get("/q/b")];
  expect(kvs.map((kv) => Reflect.get(Object(kv?.value), "isBytes"))).toEqual([true, true, true]);
});

test("a binary value counts its length and 48 bytes in a quota, before and after another API has read it", async () => {
  const v3 = await V3Client.start();
  const usage = async () => ((await v3.api.send("GET /kv/usage/q"))[1] as { bytes: number }).bytes;
  await v3.post("/kv/put", { key: "/q/a", value: "" });
  const emptyBytes = await usage();
  await v3.api.send("PUT /kv/quotas/bytes/q", { limit: emptyBytes + 248 });

  const replies = [];
  for (const length of [201, 200])
    replies.push(await v3.post("/kv/put", { key: "/q/a", value: binary(length) }));
  const [, v2] = await v3.api.send("GET /v2/keys/q/a");

  expect(replies).toMatchObject([{ code: 8 }, { status: 200 }]);
  expect(v2).toMatchObject({ node: { value: "\ufffd".padEnd(200, "a") } });
  expect(await usage()).toBe(emptyBytes + 248);
  expect((await v3.post("/kv/range", { key: "/q/a" })).kvs[0].value).toBe(btoa(binary(200)));
});
