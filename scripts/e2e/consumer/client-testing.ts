import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "@kv/client/testing";

test("a session ends after a minute", async () => {
  await using server = await startTestServer();
  await server.client.keys.set("/sessions/ann", "10.0.0.1", { ttl: 60 });

  await server.advance(60_001);

  await assert.rejects(server.client.keys.get("/sessions/ann"), { errorCode: 100 });
});
