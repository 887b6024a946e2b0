// Smoke tests of a single member: requests and crash recovery.

import { expect, test } from "vitest";
import { get, getJson, keys, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, startSingle } from "../../../../testing/harness/member.ts";

test("keeps values, indexes and membership across kill -9", async () => {
  await using server = await startSingle();
  const kept = await put(server.clientUrl, "/kept/first", "1");
  await put(server.clientUrl, "/kept/second", "2");
  await keys("DELETE", server.clientUrl, "/kept/second");
  const last = await put(server.clientUrl, "/kept/third", "☃");
  const before = await getJson<unknown>(`${server.clientUrl}/v2/members`);

  await server.crash();
  await server.start(initialCluster([server]));

  expect(await get(server.clientUrl, "/kept/first")).toStrictEqual(kept);
  expect(await get(server.clientUrl, "/kept/third")).toStrictEqual(last);
  expect((await keys("GET", server.clientUrl, "/kept/second")).body.errorCode).toBe(100);
  expect(await getJson<unknown>(`${server.clientUrl}/v2/members`)).toStrictEqual(before);
  const next = await put(server.clientUrl, "/kept/fourth", "4");
  expect(next.createdIndex).toBeGreaterThan(last.modifiedIndex);
});
