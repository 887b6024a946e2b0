import { expect, test } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";

test("PUT /kv/level only raises the level, and only the peer port's /version shows it", async () => {
  await using server = await startedServer();
  const handler = checkedHandler(server, { logger: silentLogger, now: () => 0n });
  const put = async (body: string): Promise<number> =>
    (await handler(fakeRequest("PUT", "/kv/level", { body }))).status;
  const get = async (path: string, from = handler): Promise<unknown> =>
    JSON.parse(await bodyOf(await from(fakeRequest("GET", path))));

  for (const body of ["", "{", '{"level":4}', '{"level":"1"}', '{"level":1,"x":1}'])
    expect(await put(body)).toBe(400);
  expect([await put('{"level":0}'), server.featureLevel]).toEqual([200, 0]);
  expect([await put('{"level":3}'), await put('{"level":3}'), await put('{"level":0}')]).toEqual([
    200, 200, 400,
  ]);
  expect(await get("/kv/features")).toMatchObject({ level: 3 });
  expect(await get("/version")).toMatchObject({ etcdcluster: "3.5.0" });
  expect(await get("/version", server.peerHandler)).toMatchObject({ etcdcluster: "100.3.0" });
});
