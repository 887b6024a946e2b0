import { once } from "node:events";
import { duplexPair } from "node:stream";
import { buffer } from "node:stream/consumers";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { openWithServer } from "../../test/support/memory-connection.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { sharedChunk } from "../runtime/shared-chunk.ts";
import { startChunk } from "../runtime/split-chunk.ts";
import { listenKv } from "./kv/kv.ts";

test.each(["1.0", "1.1"])("an HTTP/%s client cannot tell shared chunks from others", async (version) => {
  let chunks: Uint8Array[] = [];
  async function* stream(): AsyncGenerator<Uint8Array> {
    yield* chunks;
  }
  const { listener, server } = await openWithServer(
    listenKv,
    () => ({ status: 200, headers: [], body: stream() }),
    { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger },
  );
  onTestFinished(() => listener.close());
  const bodyOf = async (sent: Uint8Array[]): Promise<Buffer> => {
    chunks = sent;
    const [client, accepted] = duplexPair();
    server.emit("connection", accepted);
    client.write(`GET / HTTP/${version}\r\nHost: localhost\r\nConnection: close\r\n\r\n`);
    const response = await buffer(client);
    accepted.destroy();
    await once(accepted, "close");
    return response.subarray(response.indexOf("\r\n\r\n"));
  };
  const text = fc
    .tuple(fc.string({ unit: "binary" }), fc.constantFrom(1, 2_000))
    .map(([part, count]) => part.repeat(count));

  await fc.assert(
    fc.property(fc.array(text, { maxLength: 4 }), fc.nat(4), async (texts, joinedCount) => {
      // The first texts are the remaining pieces of a split chunk, and must not bring their own framing.
      const start = startChunk(Buffer.from("["), 1 + Buffer.byteLength(texts.slice(0, joinedCount).join("")));
      const plain = await bodyOf([start, ...texts.map((part) => Buffer.from(part))]);

      expect((await bodyOf([start, ...texts.map((part) => sharedChunk(part))])).equals(plain)).toBe(true);
      expect(texts.every((part) => plain.includes(part))).toBe(true);
    }),
  );
});
