// After a rollback the server reuses indexes for different values, so cached responses must be discarded.

import { expect, test } from "vitest";
import { checkedHandler } from "../../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../../http/test/support/silent-logger.ts";

/** Long enough for both the value and its directory listing to be cached. */
const LENGTH = 270_000;

test.each(["/d/a", "/d"])("%s returns the value written after a rollback", async (path) => {
  const server = new MemoryServer(() => 0n);
  const handler = checkedHandler(server, { logger: silentLogger });
  const write = async (letter: string): Promise<void> => {
    await handler(fakeRequest("PUT", "/v2/keys/d/a", { body: `value=%22${letter.repeat(LENGTH)}` }));
  };
  const read = async (): Promise<string> => bodyOf(await handler(fakeRequest("GET", `/v2/keys${path}`)));
  await write("a");
  const before = await read();
  server.rollBack();
  await write("b");

  const since = await read();

  expect([before.includes("aaa"), since.includes("aaa"), since.includes("bbb")]).toEqual([true, false, true]);
});
