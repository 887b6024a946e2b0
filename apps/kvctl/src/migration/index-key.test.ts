import { Client } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { expect, test } from "vitest";
import { Printer } from "../io/print.ts";
import { Progress } from "../io/progress.ts";
import { IndexKey } from "./index-key.ts";

const sink = { write: () => {}, isTerminal: () => false };
const progress = new Progress(new Printer({ stdout: sink, stderr: sink }));

test("raises the index without authenticated writes, and restores the guest role afterwards", async () => {
  await using server = await startTestServer();
  const credentials = { username: "root", password: "pw" };
  await server.client.auth.setPassword("root", "pw");
  await server.client.auth.createRole("guest", { read: ["/web"], write: [] });
  await server.client.auth.enable();
  const writes: string[] = [];
  await using client = new Client({
    endpoints: [server.url],
    credentials,
    onRequest: ({ method, path }) => {
      if (method === "PUT" && path.startsWith("/v2/keys/")) writes.push(path);
    },
  });
  await using guest = new Client({ endpoints: [server.url] });
  const { etcdIndex } = await client.keys.get("/");

  {
    await using indexKey = await IndexKey.open({ client, guest });
    await indexKey.raise({ from: etcdIndex, to: etcdIndex + 100 }, progress);
  }

  const after = await client.keys.get("/");
  expect(after.etcdIndex).toBeGreaterThanOrEqual(etcdIndex + 100);
  expect(writes).toStrictEqual([]);
  expect((await client.auth.role("guest")).permissions).toStrictEqual({ read: ["/web"], write: [] });
});

test("does not mask the original error if the server is unreachable during cleanup", async () => {
  const server = await startTestServer();
  await server.client.auth.setPassword("root", "pw");
  await server.client.auth.enable();
  await using client = new Client({
    endpoints: [server.url],
    credentials: { username: "root", password: "pw" },
    rounds: 1,
    probeAfterMs: 0,
  });

  const migration = async (): Promise<void> => {
    await using _ = await IndexKey.open({ client, guest: client });
    await server[Symbol.asyncDispose]();
    await client.keys.get("/");
  };

  await expect(migration()).rejects.toMatchObject({ name: "ClientError" });
});
