// Calls a member's v3 methods as JSON, through its real client handler.

import { REJECTION_HEADER } from "@kv/http/internal/runtime";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import type { EtcdServer } from "../../../../packages/server/src/server.ts";
import { jsonOf, parseMessages } from "../../../../packages/server/src/entries/v3/json-codec.ts";
import type { Schema } from "../../../../packages/server/src/entries/v3/schema.ts";
import { setMayFailOver } from "../../../../packages/server/src/propose/failover.ts";
import { bodyOf, fakeRequest } from "../../../../packages/server/test/support/http/fake-request.ts";
import { simulatedClientHandler } from "../../client-port.ts";
import { CallError } from "../clients.ts";

const LIMITS = { depth: 64, items: Number.POSITIVE_INFINITY };

const handlers = new WeakMap<EtcdServer, HttpHandler>();

/**
 * Sends the messages of one call. Throws a `CallError` if the call fails before its response starts. With `mayFailOver`,
 * the member treats it like a unary gRPC call.
 */
export async function post<T extends object>(
  server: EtcdServer,
  signal: AbortSignal,
  path: string,
  schema: Schema<T>,
  messages: readonly Partial<T>[],
  mayFailOver = false,
): Promise<HttpResponse> {
  const handler = handlers.get(server) ?? simulatedClientHandler(server);
  handlers.set(server, handler);
  const body = messages.map((one) => jsonOf(schema, one)).join("\n");
  const request = fakeRequest("POST", `/v3${path}`, { body, signal });
  setMayFailOver(request, mayFailOver);
  const response = await handler(request);
  if (response.status === 200) return response;
  const { code, message } = JSON.parse(await bodyOf(response));
  throw new CallError(
    code,
    message,
    response.headers.some(([name]) => name === REJECTION_HEADER),
  );
}

export function parse<T extends object>(schema: Schema<T>, text: string): T {
  return parseMessages(schema, text, LIMITS)[0]!;
}
