// Opens many v3 watches of one key, and times the delivery of a change to all of them.

import { connect, type ClientHttp2Stream } from "node:http2";
import { FrameReader, Writer } from "../../../packages/server/src/entries/v3/wire.ts";
import { GrpcClient } from "../../load/grpc-client.ts";

const KEY = "/watched";
const HEADERS = {
  ":method": "POST",
  ":path": "/etcdserverpb.Watch/Watch",
  "content-type": "application/grpc",
  te: "trailers",
};
const CREATE = new Writer().message(1, (request) => request.text(1, KEY)).frame();
const WINDOW_BYTES = 2 ** 30;
const TIMEOUT_MS = 60_000;

/** Watches that are spread evenly over `streams` Watch calls on `connections` connections. */
export interface WatchLoad {
  readonly watches: number;
  readonly streams: number;
  readonly connections: number;
}

/** Returns a function that writes the key once, and resolves when every watch has received a response. */
export async function openWatches(
  stack: AsyncDisposableStack,
  url: string,
  { watches, streams, connections }: WatchLoad,
): Promise<() => Promise<void>> {
  let missing = 0;
  let round = Promise.withResolvers<void>();
  const untilResponses = async (count: number, start: () => unknown): Promise<void> => {
    [missing, round] = [count, Promise.withResolvers()];
    using _ = setTimeout(() => round.reject(new Error(`${missing} watch responses are missing`)), TIMEOUT_MS);
    await Promise.all([start(), round.promise]);
  };
  const sessions = Array.from({ length: connections }, () => {
    const session = connect(url, { settings: { initialWindowSize: WINDOW_BYTES }, maxSessionMemory: 1_000 });
    session.once("connect", () => session.setLocalWindowSize(WINDOW_BYTES));
    stack.defer(() => session.destroy());
    return session.on("error", (error: Error) => round.reject(error));
  });
  const open = (at: number): ClientHttp2Stream => {
    const frames = new FrameReader();
    const stream = sessions[at % connections]!.request(HEADERS);
    stream.on("error", (error) => round.reject(error));
    return stream.on("data", (chunk: Buffer) => {
      missing -= frames.push(chunk).length;
      if (missing === 0) round.resolve();
    });
  };
  await untilResponses(watches, () => {
    for (let at = 0; at < streams; at++) {
      const count = Math.floor((watches + at) / streams);
      open(at).write(Buffer.concat(Array.from({ length: count }, () => CREATE)));
    }
  });
  const writer = stack.use(new GrpcClient(url));
  return () => untilResponses(watches, () => writer.put(KEY, "v".repeat(64)));
}
