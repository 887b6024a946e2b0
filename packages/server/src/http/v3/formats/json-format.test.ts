import { once } from "node:events";
import { connect } from "node:net";
import { startChunk } from "@kv/http/internal/runtime";
import { describe, expect, onTestFinished, test } from "vitest";
import { until } from "../../../../../http/test/support/grpc-listener.ts";
import { listenKv } from "../../../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../../../http/src/engine/node/node.ts";
import { silentLogger } from "../../../../../http/test/support/silent-logger.ts";
import { put, V3Client } from "../../../../test/support/http/v3-client.ts";

/** Sends a request. `chunks` returns the complete HTTP chunks of the response so far. */
async function open(
  listen: typeof listenKv,
  handler: V3Client["handler"],
  path: string,
  messages: readonly object[],
) {
  const listener = await listen(handler, { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger });
  const socket = connect(Number(new URL(listener.url).port), "127.0.0.1").setEncoding("latin1");
  onTestFinished(() => (socket.destroy(), listener.close()));
  const body = messages.map((message) => JSON.stringify(message)).join("");
  socket.write(
    `POST /v3${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
  );
  let text = "";
  socket.on("data", (data) => (text += String(data)));
  const chunks = (): string[] =>
    Array.from(text.matchAll(/\n([\da-f]+)\r\n([^\r]+)\r/g), ([, size, chunk]) => {
      expect(chunk).toHaveLength(Number.parseInt(size!, 16));
      return chunk!;
    });
  return { socket, chunks };
}

describe.each([
  ["kv", listenKv],
  ["node", listenNode],
])("the %s engine sends one chunk", (_name, listen) => {
  test("for each response of a watch, whatever its size", async () => {
    const v3 = await V3Client.start();
    const { header } = await v3.post("/kv/put", { key: "a" });
    const create = {
      create_request: { key: btoa("a"), range_end: btoa("b"), start_revision: header.revision },
    };
    const { chunks } = await open(listen, v3.handler, "/watch", [create, create]);
    await until(() => expect(chunks()).toHaveLength(4));

    for (const [at, size] of [1, 60_000, 200_000, 1].entries()) {
      await v3.post("/kv/txn", {
        success: ["a1", "a2"].slice(at % 2).map((key) => put(key, { value: "x".repeat(size) })),
      });
      await until(() => expect(chunks()).toHaveLength(6 + 2 * at));
    }

    expect(chunks().flatMap((chunk) => JSON.parse(chunk).result.events ?? [])).toHaveLength(14);
  });

  test("for each renewal", async () => {
    const v3 = await V3Client.start();
    const { chunks } = await open(listen, v3.handler, "/lease/keepalive", [{ ID: 1 }, { ID: 2 }]);
    await until(() => expect(chunks().map((chunk) => JSON.parse(chunk).result.ID)).toEqual(["1", "2"]));
  });
});

async function* interrupted(): AsyncGenerator<Uint8Array | string> {
  yield startChunk(Buffer.from("{"), 100);
  yield '{"error":{}}\n';
}

test("a stream that fails within a chunk loses its connection", async () => {
  const { socket, chunks } = await open(
    listenKv,
    () => ({ status: 200, headers: [], body: interrupted() }),
    "/watch",
    [],
  );
  await once(socket, "close");
  expect(chunks()).toEqual([]);
});

test("ignores line breaks in base64, but nothing else", async () => {
  const v3 = await V3Client.start();
  const statusOf = async (key: string) =>
    (await v3.handler(v3.requestOf("/kv/put", JSON.stringify({ key })))).status;
  expect(await Promise.all(["YQ==\n", "Y\r\nQ==", "YQ== ", "Y\n"].map(statusOf))).toEqual([
    200, 200, 400, 400,
  ]);
  expect(v3.api.server.v3.keys.get("a")?.version).toBe(2);
});
