import { discard } from "@kv/http/internal";
import { expect, test } from "vitest";
import { fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";

test.each([
  [3, "/v2/keys/?quorum=true&recursive=true", true],
  [3, "/v2/keys/missing?quorum=true", true],
  [3, "/v2/keys/a?recursive=true&wait=true", true],
  [3, "/kv/list/", true],
  [0, "/kv/watch?key=/a", true],
  [0, "/v2/keys/?quorum=true", false],
  [3, "/v2/keys/", false],
] as const)("at level %i, GET %s has the log ID: %s", async (level, url, hasId) => {
  await using server = await startedServer(level);

  const response = await checkedHandler(server, { logger: silentLogger })(fakeRequest("GET", url));
  discard(response);

  expect(server.logId).toMatch(/^[0-9a-f]{16}$/);
  expect(headerOf(response, "X-Kv-Log-Id") ?? null).toBe(hasId ? server.logId : null);
});
