// Injects a fault at each request of a consumer in turn, and tests consumers on servers that lack a feature.

import { expect, onTestFinished, test } from "vitest";
import { collect } from "../../../test/support/scripted-server.ts";
import { Client, ClientError, Queue } from "../../index.ts";
import { startTestServer } from "../../testing/index.ts";
import { FetchTransport } from "../../transport/fetch-transport.ts";
import type { TransportRequest, TransportResponse } from "../../transport/transport.ts";

type Forward = () => Promise<TransportResponse>;
type Network = (forward: Forward, request: TransportRequest) => Promise<TransportResponse>;

function connect(url: string, network: Network): Client {
  const direct = new FetchTransport();
  const send = (request: TransportRequest) => network(() => direct.send(request), request);
  const client = new Client({ endpoints: [url], rounds: 1, transport: { send, close: async () => {} } });
  onTestFinished(() => client.close());
  return client;
}

function reply(status: number, body: string): TransportResponse {
  return { status, header: () => null, body: new Response(body).body! };
}

const FAULTS: Record<string, Network> = {
  "refused connection": () => Promise.reject(new ClientError("E_UNREACHABLE", "refused")),
  "lost response": async (forward, { path }) => {
    if (!path.startsWith("/kv/watch")) await collect((await forward()).body);
    throw new Error("reset");
  },
};

test.for(Object.keys(FAULTS))(
  "consume counts each attempt once despite a %s at any request",
  async (fault) => {
    let position = 0;
    for (let isInjected = true; isInjected; position++) {
      await using server = await startTestServer();
      for (const job of ["bad", "good"]) await new Queue(server.client, "/q").put(job);
      let count = 0;
      const client = connect(server.url, (forward, request) =>
        count++ === position ? FAULTS[fault]!(forward, request) : forward(),
      );
      const queue = new Queue(client, "/q", { attempts: 2, backoffMs: 0, ttl: 600 });
      const stop = new AbortController();
      const log: string[] = [];

      await queue.consume(
        ({ value, attempt }) => {
          log.push(`${value} ${attempt}`);
          if (value === "bad") throw new Error("failed");
          stop.abort();
        },
        { signal: stop.signal, onError: (error) => log.push(String(error)) },
      );

      isInjected = count > position;
      expect(log).toEqual(["bad 1", "Error: failed", "bad 2", "Error: failed", "good 1"]);
      const nodes = await collect(server.client.keys.list("/q", { recursive: true }));
      expect(nodes.filter(({ dir }) => !dir)).toMatchObject([
        { key: expect.stringContaining("/undelivered/") },
      ]);
      await client.close();
    }
    expect(position).toBeGreaterThan(10);
  },
);

test("a take falls back to a plain listing on a member that cannot select unclaimed items", async () => {
  await using server = await startTestServer();
  const client = connect(server.url, async (forward, { path }) =>
    path.includes("unclaimed")
      ? reply(400, '{"errorCode":209,"message":"Invalid field","index":0}')
      : forward(),
  );
  const queue = new Queue(client, "/q");
  await queue.put("later", { delayMs: 600_000 });
  await queue.put("now");

  expect(await queue.take()).toMatchObject({ value: "now", attempt: 1 });
});

test("with only the v2 API, take delivers U+FFFD as text, but rejects bytes that are not UTF-8", async () => {
  await using server = await startTestServer();
  const client = connect(server.url, async (forward, { path }) =>
    path.startsWith("/kv/") ? reply(404, "404 page not found\n") : forward(),
  );
  const queue = new Queue(client, "/q");
  for (const value of ["a\ufffd", Uint8Array.of(0x61, 0xff)])
    await client.keys.createInOrder("/q/items", value);

  expect((await queue.take()).value).toBe("a\ufffd");
  await expect(queue.take()).rejects.toMatchObject({ errorCode: 605 });
});
