// A listener with the gRPC transport, and a client for it.

import { once } from "node:events";
import {
  connect,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type OutgoingHttpHeaders,
} from "node:http2";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import { expect, onTestFinished, vi } from "vitest";
import { uploadBacklog } from "../../src/memory/upload-budget.ts";
import { ManualClock } from "./manual-clock.ts";
import { silentLogger } from "./silent-logger.ts";
import type { Listener, ListenOptions } from "../../src/engine/engine.ts";
import { kvEngineWith } from "../../src/engine/kv/kv.ts";
import { grpcTransport } from "../../src/engine/http2/http2-connection.ts";
import { inputBudget } from "../../src/engine/http2/input-budget.ts";
import { streamBudget } from "../../src/engine/http2/limits.ts";

interface TestListener {
  readonly listener: Required<Listener>;
  readonly clock: ManualClock;
  readonly dial: (options?: Parameters<typeof connect>[1]) => ClientHttp2Session;
}

interface Result {
  readonly status: unknown;
  readonly fields: Record<string, unknown>;
  readonly body: Buffer;
}

/** Opens a listener. After the test, checks that its calls have released everything. */
export async function listen(
  handler: HttpHandler,
  options: Partial<ListenOptions> = {},
): Promise<TestListener> {
  const clock = new ManualClock();
  const defaults = {
    host: "127.0.0.1",
    acceptsHost: (name: string) => ["a", "h", "kv", "known", "other"].includes(name),
    port: 0,
    tls: null,
    logger: silentLogger,
  };
  const http2 = grpcTransport(() => true);
  const listener = await kvEngineWith(clock)(handler, { ...defaults, http2, ...options });
  const sessions: ClientHttp2Session[] = [];
  onTestFinished(async () => {
    for (const session of sessions) session.destroy();
    await listener.close();
    await until(() =>
      expect([streamBudget.total, uploadBacklog.total, inputBudget.total]).toEqual([0, 0, 0]),
    );
  });
  const dial = (dialOptions: Parameters<typeof connect>[1] = {}): ClientHttp2Session => {
    const session = connect(listener.url, dialOptions).on("error", () => undefined);
    sessions.push(session);
    return session;
  };
  return { listener, clock, dial };
}

/** Starts a call. `result` has its gRPC status, or else the code of its reset. */
export function call(
  session: ClientHttp2Session,
  path: string,
  headers: OutgoingHttpHeaders = {},
): { stream: ClientHttp2Stream; result: () => Promise<Result> } {
  const stream = session.request({
    ":method": "POST",
    ":path": path,
    "content-type": "application/grpc",
    ...headers,
  });
  let fields: Record<string, unknown> = {};
  const add = (more: object) => (fields = { ...fields, ...more });
  stream.on("response", add).on("trailers", add);
  stream.on("error", () => undefined);
  const closed = new Promise((resolve) => stream.once("close", resolve));
  const result = async () => {
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    await closed;
    return {
      status: fields["grpc-status"] ?? `reset ${stream.rstCode}`,
      fields,
      body: Buffer.concat(chunks),
    };
  };
  return { stream, result };
}

/** Sends one message and returns the result. */
export function unary(
  session: ClientHttp2Session,
  path: string,
  body: Buffer = message(1),
  headers: OutgoingHttpHeaders = {},
): Promise<Result> {
  const { stream, result } = call(session, path, headers);
  stream.end(body);
  return result();
}

/** Returns a gRPC message with a payload of `sizeBytes`. */
export function message(sizeBytes: number): Buffer {
  const bytes = Buffer.alloc(5 + sizeBytes, "x").fill(0, 0, 1);
  bytes.writeUInt32BE(sizeBytes, 1);
  return bytes;
}

export function ok(body: HttpResponse["body"]): HttpResponse {
  const headers = [["content-type", "application/grpc"]] as const;
  return { status: 200, headers, body, trailers: () => [["grpc-status", "0"]] };
}

/** Echoes `/stream` chunk by chunk, and any other call at its end. */
export const echo: HttpHandler = async (request) =>
  ok(request.path === "/stream" ? request.chunks : await request.body(4_000_000));

/** Resolves when the server has processed everything that was sent before. */
export async function roundTrip(session: ClientHttp2Session): Promise<void> {
  if (session.connecting) await once(session, "connect");
  // A ping overtakes the frames that the client has queued.
  for (let i = 0; i < 2; i++)
    await new Promise((resolve, reject) => session.ping((error) => (error ? reject(error) : resolve(null))));
}

export function until(check: () => unknown): Promise<unknown> {
  return vi.waitFor(check, { timeout: 20_000, interval: 5 });
}

/** Starts a call and waits for its response headers. */
export async function openStream(session: ClientHttp2Session, path = "/stream", headers = {}) {
  const opened = call(session, path, headers);
  await once(opened.stream, "response");
  return opened;
}
