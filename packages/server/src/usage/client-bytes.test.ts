import { Agent, request, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { describe, expect, test } from "vitest";
import { listenKv } from "../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../http/src/engine/node/node.ts";
import { set, TestApi } from "../../test/support/http/api.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";

const VALUE = "x".repeat(200_000);
/** Rates cover five seconds at the start of a window, which the manual clock does not leave. */
const SECONDS = 5;

describe.each([
  ["kv", listenKv],
  ["node", listenNode],
])("the %s engine", (_name, listen) => {
  test("counts the bytes of every route for the user that sent the request, on a shared connection", async () => {
    await using api = await TestApi.start();
    await api.enableAuth();
    await api.advance(5_000 - (api.clock.now() % 5_000) + 10_000);
    await using listener = await listen(api.handler, {
      host: "127.0.0.1",
      port: 0,
      tls: null,
      logger: silentLogger,
    });
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    const open = (user: string, line: string, body?: string, headers: object = {}) =>
      new Promise<IncomingMessage>((resolve, reject) => {
        const [method, path] = line.split(" ");
        const options = { method, agent, auth: `${user}:secret`, headers: { ...headers } };
        request(`${listener.url}${path}`, options, resolve).on("error", reject).end(body);
      });
    const valuesOf = async (user: string) => {
      const row = (await api.server.usage.top()).clients.find(({ name }) => name === user);
      return [row?.receivedBytes, row?.sentBytes].map((rate = 0) =>
        Math.round((rate * SECONDS) / VALUE.length),
      );
    };

    const form = { "content-type": "application/x-www-form-urlencoded" };
    for (const [line, body, headers] of [
      ["PUT /v2/keys/alice/a", `value=${VALUE}`, form], // the response repeats the value
      ["PUT /kv/raw/alice/b", VALUE, { "transfer-encoding": "chunked" }],
      ["POST /kv/txn", JSON.stringify({ writes: [set("/alice/c", { value: VALUE })] })],
      ["GET /kv/list/alice"],
    ] as const) {
      await text(await open("alice", line, body, headers));
      await text(await open("root", "GET /kv/quotas"));
    }
    expect([await valuesOf("alice"), await valuesOf("root")]).toEqual([
      [3, 4],
      [0, 0],
    ]);

    const stream = await open("root", "GET /v2/keys/alice/d?wait=true&stream=true");
    stream.on("error", () => undefined).resume(); // the listener aborts the stream when it closes
    await api.txn({ writes: [set("/alice/d", { value: VALUE })] }, "alice");
    await expect.poll(() => valuesOf("root"), { timeout: 10_000 }).toEqual([0, 1]);
    agent.destroy();
  });
});
