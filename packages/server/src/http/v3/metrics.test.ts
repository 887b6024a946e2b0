import { once } from "node:events";
import { grpcTransport } from "@kv/http/internal";
import { expect, test } from "vitest";
import { PUT_REQUEST } from "../../entries/v3/key-messages.ts";
import { encodeFrame } from "../../entries/v3/protobuf.ts";
import { GRPC_CODE_NAMES } from "../../stats/grpc-metrics.ts";
import { clientHandler } from "../client-handler.ts";
import { call, listen, unary, until } from "../../../../http/test/support/grpc-listener.ts";
import { METADATA_MAX_BYTES } from "../../../../http/src/engine/http2/protocol/limits.ts";
import { KeyMetrics } from "../v2/keys/key-metrics.ts";
import { V3Client } from "../../../test/support/http/v3-client.ts";

const PUT = "/etcdserverpb.KV/Put";
const WATCH = "/etcdserverpb.Watch/Watch";

async function start() {
  const metrics = new KeyMetrics();
  const { grpc } = metrics;
  const handler = clientHandler((await V3Client.start()).api.server, { metrics });
  const { listener, dial } = await listen(handler, { http2: grpcTransport(() => true, grpc) });
  const countsOf = (path: string) => {
    const { started, handled } = grpc.byMethod.get(path)!;
    return {
      started,
      ...Object.fromEntries(handled.flatMap((n, code) => (n > 0 ? [[GRPC_CODE_NAMES[code], n]] : []))),
    };
  };
  return { grpc, listener, dial, countsOf };
}

test("counts each gRPC call once, whether the handler or the engine ends it", async () => {
  const { grpc, dial, countsOf } = await start();
  const session = dial();
  const put = encodeFrame(PUT_REQUEST, { key: "k" });
  const { body } = await unary(session, PUT, put);
  expect([grpc.receivedBytes, grpc.sentBytes]).toEqual([put.length, body.length]);
  await unary(session, PUT, encodeFrame(PUT_REQUEST, {}));
  await unary(session, PUT, put, { "grpc-timeout": "0n" });
  await unary(session, PUT, put, { large: "a".repeat(METADATA_MAX_BYTES) });
  await unary(session, "/unknown/Method");
  expect(countsOf(PUT)).toEqual({
    started: 4,
    OK: 1,
    InvalidArgument: 1,
    DeadlineExceeded: 1,
    ResourceExhausted: 1,
  });
  expect(grpc.byMethod.has("/unknown/Method")).toBe(false);
});

test("counts a stream when its client disconnects or the listener closes", async () => {
  const { listener, dial, countsOf } = await start();
  const sessions = [dial(), dial()];
  for (const session of sessions) await once(call(session, WATCH).stream.resume(), "response");
  expect(countsOf(WATCH)).toEqual({ started: 2 });
  sessions[0]!.destroy();
  await until(() => expect(countsOf(WATCH)).toEqual({ started: 2, Canceled: 1 }));
  await listener.close();
  expect(countsOf(WATCH)).toEqual({ started: 2, Canceled: 1, Unavailable: 1 });
});

test("counts JSON calls", async () => {
  const { listener, countsOf } = await start();
  const post = (path: string, body: object) =>
    fetch(`${listener.url}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
  for (const key of ["", "YQ=="]) await (await post("kv/put", { key })).text();
  expect(countsOf(PUT)).toEqual({ started: 2, OK: 1, InvalidArgument: 1 });
  const watch = await post("watch", { create_request: { key: "YQ==" } });
  expect(countsOf(WATCH)).toEqual({ started: 1 });
  await watch.body?.cancel();
  await until(() => expect(countsOf(WATCH)).toEqual({ started: 1, Canceled: 1 }));
});
