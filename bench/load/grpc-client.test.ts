import { once } from "node:events";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { GrpcClient, putCall, rangeCall } from "./grpc-client.ts";
import { encodeFrame, frameDecoder, type Frame } from "./http2-frames.ts";

test("sends repeated and changing methods on one connection", async () => {
  const paths: unknown[] = [];
  await using client = await clientOf((stream, path) => {
    paths.push(path);
    stream.respond({}, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).pipe(stream);
  });
  const calls = [putCall("/a", "1"), putCall("/b", "22"), rangeCall("/a", true), rangeCall("/a", false)];

  const sizes = await Promise.all(calls.map((call) => client.send(call)));

  expect(paths).toStrictEqual(calls.map(({ path }) => path));
  expect(sizes).toStrictEqual(calls.map(({ frame }) => frame.length));
});

test.each<[string, (stream: ServerHttp2Stream) => void]>([
  ["returns an error status", (stream) => stream.respond({ "grpc-status": "14" }, { endStream: true })],
  ["resets the stream", (stream) => stream.close()],
  ["closes the connection", (stream) => stream.session?.destroy()],
])("rejects a call if the server %s", async (_, handle) => {
  await using client = await clientOf(handle);

  await expect(client.put("/a", "1")).rejects.toThrow(Error);
});

test("decodes a frame that arrives byte by byte", () => {
  const frames: Frame[] = [];
  const decode = frameDecoder((frame) => frames.push(frame));

  for (const byte of encodeFrame(1, 4, 7, Buffer.from("abc"))) decode(Buffer.of(byte));

  expect(frames).toStrictEqual([{ type: 1, flags: 4, streamId: 7, payload: Buffer.from("abc") }]);
});

async function clientOf(handle: (stream: ServerHttp2Stream, path: unknown) => void): Promise<GrpcClient> {
  const server = createServer().listen(0, "127.0.0.1");
  server.on("stream", (stream: ServerHttp2Stream, headers) =>
    handle(
      stream.on("error", () => {}),
      headers[":path"],
    ),
  );
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return new GrpcClient(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
}
