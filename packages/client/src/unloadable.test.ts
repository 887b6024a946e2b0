// undici is loaded on the first request, which fails in an ESM bundle that does not provide `require`.

import { expect, test, vi } from "vitest";
import { Cache, Client } from "./index.ts";

const REASON = 'Dynamic require of "node:assert" is not supported';

function unloadable(): never {
  throw new Error(REASON);
}

vi.mock("./transport/node/undici-transport.ts", () => ({ UndiciTransport: unloadable }));

test("fails calls and recipes without retrying if the HTTP library cannot be loaded", async () => {
  const client = new Client();

  await expect(client.keys.get("/a")).rejects.toThrow(REASON);
  await expect(Cache.open(client, "/a")).rejects.toThrow(REASON);
  await client.close();
});

test("fails a recipe without retrying if onRequest throws", async () => {
  await using client = new Client({
    onRequest: () => {
      throw new Error("not now");
    },
  });

  await expect(Cache.open(client, "/a")).rejects.toThrow("not now");
});
