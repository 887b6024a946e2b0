import { expect, test } from "vitest";
import { clientHandler } from "../../http/client-handler.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger as logger } from "../../../../http/test/support/silent-logger.ts";
import { createServer } from "../../server.ts";
import { ManualClock, memberConfig, startSingle, temporaryDirectory } from "../../../test/support/server.ts";

test("denies a guest whose request arrives before the WAL has enabled authentication again", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  const clock = new ManualClock();
  const deps = { logger, now: () => clock.unixNanos() };
  {
    await using server = (await startSingle(config, clock)).server;
    const handler = clientHandler(server, deps);
    for (const [path, body] of Object.entries({
      "keys/secret": "value=1",
      "auth/users/root": '{"user":"root","password":"pw"}',
      "auth/roles/guest": '{"role":"guest"}',
      "auth/enable": "",
    })) {
      expect((await handler(fakeRequest("PUT", `/v2/${path}`, { body }))).status).toBeLessThan(300);
    }
  }

  await using server = await createServer(config, { logger, clock });
  const handler = clientHandler(server, deps);
  expect(server.isHealthy()).toBe(false);
  const responses = await Promise.all([
    handler(fakeRequest("PUT", "/v2/keys/secret", { body: "value=2" })),
    handler(fakeRequest("GET", "/v2/keys/secret")),
    handler(fakeRequest("GET", "/kv/list/secret?stale=true")),
  ]);

  expect(responses.map(({ status }) => status)).toEqual([401, 401, 401]);
});
