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

  for (const body of ["", "{", '{"level":5}', '{"level":"1"}', '{"level":1,"x":1}'])
    expect(await put(body)).toBe(400);
  expect([await put('{"level":0}'), server.featureLevel]).toEqual([200, 0]);
  expect([await put('{"level":3}'), await put('{"level":3}'), await put('{"level":0}')]).toEqual([
    200, 200, 400,
  ]);
  expect(await get("/kv/features")).toMatchObject({ level: 3 });
  expect(await get("/version")).toMatchObject({ etcdcluster: "3.5.0" });
  expect(await get("/version", server.peerHandler)).toMatchObject({ etcdcluster: "100.3.0" });
  expect([await put('{"level":4}'), await put('{"level":3}'), server.featureLevel]).toEqual([200, 200, 4]);
  expect(await get("/version", server.peerHandler)).toMatchObject({ etcdcluster: "100.4.0" });
});

test("a running member changes to the kv mode, and its handler then serves leases", async () => {
  await using server = await startedServer();
  const handler = checkedHandler(server, { logger: silentLogger });
  const grant = async (): Promise<unknown> =>
    JSON.parse(await bodyOf(await handler(fakeRequest("POST", "/kv/leases", { body: '{"ttl":60}' }))));

  expect([server.mode, await grant()]).toMatchObject([
    "etcd",
    { errorCode: 600, cause: "requires feature level 3" },
  ]);
  await server.raiseFeatureLevel(3);
  expect([server.mode, await grant()]).toMatchObject(["kv", { ttl: 60 }]);
});

test.each([
  [1, 404, "application/x-ndjson"],
  [2, 200, "application/x-ndjson"],
  [3, 200, "application/octet-stream"],
])(
  "at level %i, a member has the kv mode, a v3 read has status %i, and a backup is %s",
  async (level, status, type) => {
    await using server = await startedServer();
    const handler = checkedHandler(server, { logger: silentLogger });
    // A member does not stay at level 1 or 2, so no setting selects them.
    Object.assign(server.localState.store, { featureLevel: level });

    const read = await handler(fakeRequest("POST", "/v3/kv/range", { body: '{"key":"YQ=="}' }));
    const backup = await handler(fakeRequest("GET", "/kv/backup?record=false"));
    await Promise.all([bodyOf(read), bodyOf(backup)]);

    expect([server.mode, read.status]).toEqual(["kv", status]);
    expect(backup.headers).toContainEqual(["Content-Type", type]);
  },
);
