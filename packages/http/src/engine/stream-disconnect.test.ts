import { duplexPair } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { openWithServer } from "../../test/support/memory-connection.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])(
  "engine %s stops the source of a stream if the reader disconnects while a chunk is pending",
  async (_, listen) => {
    const { promise: requested, resolve: onRequest } = Promise.withResolvers<AbortSignal>();
    const chunk = Promise.withResolvers<IteratorResult<string>>();
    const left = Promise.withResolvers<void>();
    const source: AsyncIterableIterator<string> = {
      [Symbol.asyncIterator]: () => source,
      next: () => chunk.promise,
      return: () => {
        left.resolve();
        return Promise.resolve({ done: true, value: undefined });
      },
    };
    const options = { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger };
    const { listener, server } = await openWithServer(
      listen,
      (request) => {
        onRequest(request.signal);
        return { status: 200, headers: [], body: source };
      },
      options,
    );
    onTestFinished(() => listener.close());
    const [client, accepted] = duplexPair();
    server.emit("connection", accepted);
    client.write("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    const signal = await requested;
    await new Promise((resolve) => setImmediate(resolve));

    await Promise.resolve(); // the following runs before the socket emits close
    accepted.destroy();
    chunk.resolve({ done: false, value: "too late" });

    await left.promise;
    await expect.poll(() => signal.aborted).toBe(true);
  },
);
