// A server that was set back gives the same indexes to other values: what was printed for them before must not come again.

import { expect, test } from "vitest";
import { clientHandler } from "../client-handler.ts";
import { bodyOf, fakeRequest } from "../testing/fake-request.ts";
import { MemoryServer } from "../testing/memory-server.ts";
import { silentLogger } from "../testing/silent-logger.ts";

/** So long that both the value and the list of its directory are kept as they were printed. */
const LENGTH = 270_000;

test.each(["/d/a", "/d"])("%s shows what was written since", async (path) => {
  const server = new MemoryServer(() => 0n);
  const handler = clientHandler(server, { logger: silentLogger });
  const write = async (letter: string): Promise<void> => {
    await handler(fakeRequest("PUT", "/v2/keys/d/a", { body: `value=%22${letter.repeat(LENGTH)}` }));
  };
  const read = async (): Promise<string> => bodyOf(await handler(fakeRequest("GET", `/v2/keys${path}`)));
  await write("a");
  const before = await read();
  server.setBack();
  await write("b");

  const since = await read();

  expect([before.includes("aaa"), since.includes("aaa"), since.includes("bbb")]).toEqual([true, false, true]);
});
